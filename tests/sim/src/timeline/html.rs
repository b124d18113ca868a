//! Renders a timeline as a self-contained HTML page with inline SVG.

use std::{fmt::Write as _, time::Duration};

use super::Timeline;

/// Left margin, for track names.
const LEFT: f64 = 90.0;
/// Width of the tracks.
const WIDTH: f64 = 1_500.0;
const TRACK_HEIGHT: f64 = 34.0;
/// Top margin, for the time axis.
const TOP: f64 = 40.0;

const STYLE: &str = "body{font:14px system-ui,sans-serif;margin:1.5em;color:#1d2733;\
     background:#fbfcfd}svg{background:#fff;border:1px solid \
     #d5dde5;max-width:100%;height:auto}text{font:12px system-ui,sans-serif;\
     fill:#1d2733}.grid{stroke:#e8edf2}.track{stroke:#d5dde5}.bar{opacity:.35}pre{background:#fff;\
     border:1px solid #d5dde5;padding:1em;overflow:auto;max-height:60vh}";

fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}

fn color(kind: &str) -> &'static str {
    match kind {
        "violation" => "#c1121f",
        "alarm" => "#e36414",
        "publish" | "read" => "#2a9d8f",
        "write" => "#1d4ed8",
        "start" | "leader" => "#4361ee",
        "stop" | "crash" | "crash-region" | "offline" | "wipe" | "disk-fails" => "#33415c",
        "full-state" => "#9d4edd",
        "storm" | "hold" | "slow" | "slow-disk" => "#f4a261",
        _ => "#8d99ae",
    }
}

impl Timeline {
    /// Renders the HTML page.
    pub fn html(&self) -> String {
        let tracks = self.tracks();
        let ends = self.bars.iter().map(|b| b.end).chain(self.markers.iter().map(|m| m.at));
        let end = ends.max().unwrap_or_default().max(Duration::from_millis(1)).as_secs_f64();
        let x = |at: Duration| LEFT + at.as_secs_f64() / end * WIDTH;
        let y = |track: &str| {
            let index = tracks.iter().position(|l| *l == track).unwrap_or(0);
            TOP + TRACK_HEIGHT * f64::from(u32::try_from(index).unwrap_or(0))
        };
        let height =
            TOP + TRACK_HEIGHT * f64::from(u32::try_from(tracks.len()).unwrap_or(0)) + 10.0;
        let mut svg = String::new();
        let mut draw = |part: std::fmt::Arguments<'_>| {
            let written = svg.write_fmt(part);
            debug_assert!(written.is_ok(), "writing to a String cannot fail");
        };
        for n in 0..=10_u32 {
            let at = end * f64::from(n) / 10.0;
            let at_x = LEFT + WIDTH * f64::from(n) / 10.0;
            draw(format_args!(
                "<line class=\"grid\" x1=\"{at_x:.1}\" x2=\"{at_x:.1}\" y1=\"{TOP}\" \
                 y2=\"{height}\"/><text x=\"{at_x:.1}\" y=\"26\" text-anchor=\"middle\">{at:.2} \
                 s</text>"
            ));
        }
        for track in &tracks {
            let (top, middle) = (y(track), y(track) + TRACK_HEIGHT / 2.0);
            draw(format_args!(
                "<line class=\"track\" x1=\"{LEFT}\" x2=\"{:.1}\" y1=\"{middle}\" \
                 y2=\"{middle}\"/><text x=\"8\" y=\"{:.1}\">{}</text>",
                LEFT + WIDTH,
                top + TRACK_HEIGHT / 2.0 + 4.0,
                escape(track)
            ));
        }
        for bar in &self.bars {
            let (from, to) = (x(bar.start), x(bar.end));
            draw(format_args!(
                "<rect class=\"bar\" x=\"{from:.1}\" y=\"{:.1}\" width=\"{:.1}\" \
                 height=\"{:.1}\" fill=\"{}\"><title>{}</title></rect>",
                y(&bar.track) + 3.0,
                (to - from).max(1.5),
                TRACK_HEIGHT - 6.0,
                color(bar.kind),
                escape(&bar.label)
            ));
        }
        for mark in &self.markers {
            let size = if mark.kind == "violation" { 7.0 } else { 3.0 };
            draw(format_args!(
                "<circle cx=\"{:.1}\" cy=\"{:.1}\" r=\"{size}\" fill=\"{}\"><title>{} \
                 {}</title></circle>",
                x(mark.at),
                y(&mark.track) + TRACK_HEIGHT / 2.0,
                color(mark.kind),
                mark.kind,
                escape(&mark.label)
            ));
        }
        let title = escape(&self.title);
        format!(
            "<!DOCTYPE html>\n<html lang=\"en\"><head><meta charset=\"utf-8\"><title>{title}</\
             title><style>{STYLE}</style></head><body><h1>{title}</h1><p>Each node has one \
             track. Hover over an event for details.</p><svg viewBox=\"0 0 {:.0} {height:.0}\" \
             width=\"{:.0}\" height=\"{height:.0}\">{svg}</svg><h2>As \
             text</h2><pre>{}</pre></body></html>\n",
            LEFT + WIDTH + 30.0,
            LEFT + WIDTH + 30.0,
            escape(&self.text())
        )
    }
}
