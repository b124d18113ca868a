//! Human-readable timelines of a run, as text or a self-contained HTML page.

mod html;

use std::{fmt::Write as _, time::Duration};

/// An interval on the timeline.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bar {
    pub track: String,
    pub start: Duration,
    pub end: Duration,
    /// The category, which selects the color.
    pub kind: &'static str,
    pub label: String,
}

/// A point event on the timeline.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Marker {
    pub track: String,
    pub at: Duration,
    /// The category, which selects the color.
    pub kind: &'static str,
    pub label: String,
}

/// Intervals and point events, grouped into tracks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Timeline {
    /// Title of the HTML page.
    pub title: String,
    bars: Vec<Bar>,
    markers: Vec<Marker>,
}

/// Splits a name into prefix and number, so that `n10` sorts after `n9`.
fn natural_sort_key(track: &str) -> (String, u64) {
    let digits = track.trim_start_matches(|c: char| !c.is_ascii_digit());
    let prefix = track.get(..track.len() - digits.len()).unwrap_or_default();
    (prefix.to_owned(), digits.parse().unwrap_or(0))
}

impl Timeline {
    /// Adds an interval.
    pub fn bar(
        &mut self,
        track: &str,
        start: Duration,
        end: Duration,
        kind: &'static str,
        label: String,
    ) {
        self.bars.push(Bar { track: track.to_owned(), start, end, kind, label });
    }

    /// Adds a point event.
    pub fn mark(&mut self, track: &str, at: Duration, kind: &'static str, label: String) {
        self.markers.push(Marker { track: track.to_owned(), at, kind, label });
    }

    /// Returns the track names in display order.
    fn tracks(&self) -> Vec<&str> {
        let mut tracks: Vec<&str> = self
            .bars
            .iter()
            .map(|b| b.track.as_str())
            .chain(self.markers.iter().map(|m| m.track.as_str()))
            .collect();
        tracks.sort_by_key(|track| natural_sort_key(track));
        tracks.dedup();
        tracks
    }

    /// Renders one line per point event, interval start and interval end.
    pub fn text(&self) -> String {
        let mut lines: Vec<(Duration, String)> = Vec::new();
        for bar in &self.bars {
            lines.push((bar.start, format!("{}: {} begins", bar.track, bar.label)));
            lines.push((bar.end, format!("{}: {} ends", bar.track, bar.label)));
        }
        for mark in &self.markers {
            lines.push((mark.at, format!("{}: {} {}", mark.track, mark.kind, mark.label)));
        }
        lines.sort_by_key(|(at, _)| *at);
        let mut text = String::new();
        for (at, line) in lines {
            let written = writeln!(text, "{:>10.3} s  {line}", at.as_secs_f64());
            debug_assert!(written.is_ok(), "writing to a String cannot fail");
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn timeline() -> Timeline {
        let mut timeline = Timeline { title: "seed 1".to_owned(), ..Timeline::default() };
        let at = Duration::from_millis;
        timeline.bar("n10", at(100), at(900), "pause", "a <pause>".to_owned());
        timeline.mark("n9", at(500), "publish", "g1.0:4".to_owned());
        timeline.mark("all", at(700), "violation", "n9 & n10".to_owned());
        timeline
    }

    #[test]
    fn text_is_chronological() {
        let text = timeline().text();
        let lines: Vec<&str> = text.lines().map(str::trim).collect();
        assert_eq!(
            lines,
            [
                "0.100 s  n10: a <pause> begins",
                "0.500 s  n9: publish g1.0:4",
                "0.700 s  all: violation n9 & n10",
                "0.900 s  n10: a <pause> ends",
            ]
        );
    }

    #[test]
    fn html_is_self_contained_with_sorted_tracks() {
        let page = timeline().html();
        let [all, nine, ten] =
            ["all", "n9", "n10"].map(|track| page.find(&format!(">{track}</text>")));
        assert!(all < nine && nine < ten && all.is_some(), "{all:?} {nine:?} {ten:?}");
        assert!(page.contains("a &lt;pause&gt;") && page.contains("n9 &amp; n10"));
        for external in ["http:", "https:", "src=", "href=", "@import", "url("] {
            assert!(!page.contains(external), "{external}");
        }
    }
}
