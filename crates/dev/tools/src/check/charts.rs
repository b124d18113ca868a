//! Draws a run as inline SVG: the faults by node, and each metric by region over those faults.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::{self, Write as _},
    time::Duration,
};

use tidegate_base::{units, xml::escape};

use super::{nemesis::Fault, recorder::Metric, report::CheckReport};

/// Width of a drawing. This and the other lengths are in pixels.
const WIDTH: f64 = 1_000.0;
/// The horizontal range of the time axis.
const LEFT: f64 = 120.0;
const RIGHT: f64 = 980.0;
/// Height of one node's row.
const ROW_HEIGHT: f64 = 24.0;
/// The vertical range of a chart's value axis.
const TOP: f64 = 8.0;
const BOTTOM: f64 = 148.0;
/// The labels of the logarithmic value axis, from the bottom.
const DECADES: [&str; 6] = ["1 ms", "10 ms", "100 ms", "1 s", "10 s", "100 s"];
/// Line colors that differ for color-blind readers too.
const REGION_COLORS: [&str; 6] = ["#0072b2", "#e69f00", "#009e73", "#cc79a7", "#56b4e9", "#d55e00"];
/// A chart has at most this many points per region, however long the run is.
const MAX_POINTS: u32 = 100;
/// A shorter interval between points would often have no sample.
const MIN_INTERVAL: Duration = Duration::from_secs(1);

struct Chart {
    metric: Metric,
    title: &'static str,
    caption: &'static str,
}

const CHARTS: [Chart; 4] = [
    Chart {
        metric: Metric::Propagation,
        title: "Propagation time",
        caption: "From a write's acknowledgment until a node serves it, including one request.",
    },
    Chart {
        metric: Metric::Staleness,
        title: "Staleness",
        caption: "The staleness bound that nodes reported with their reads.",
    },
    Chart {
        metric: Metric::ReadLatency,
        title: "Read latency",
        caption: "Successful reads, including strong reads and those that wait for a token.",
    },
    Chart {
        metric: Metric::WriteLatency,
        title: "Write latency",
        caption: "Successful writes, by the region that received them.",
    },
];

/// The largest value in each interval that has any, by the interval's number.
type Series = BTreeMap<u32, Duration>;

/// Returns the y coordinate of `value` in a chart.
fn y(value: Duration) -> f64 {
    let decades = (value.as_secs_f64() * 1_000.0).log10().clamp(0.0, 5.0);
    BOTTOM - decades / 5.0 * (BOTTOM - TOP)
}

/// The drawings of one run, which share a time axis.
struct Drawings<'a> {
    outcome: &'a CheckReport,
    /// The end of the time axis.
    end: Duration,
    /// The time that one point covers.
    interval: Duration,
}

impl Drawings<'_> {
    /// Returns the x coordinate of `time`.
    fn x(&self, time: Duration) -> f64 {
        LEFT + time.div_duration_f64(self.end).min(1.0) * (RIGHT - LEFT)
    }

    /// Starts a drawing, with the time axis below `bottom`.
    fn start(&self, title: &str, bottom: f64) -> Result<String, fmt::Error> {
        let mut svg = format!(
            r#"<svg viewBox="0 0 {WIDTH} {}" role="img" aria-label="{title}" font-size="11">"#,
            bottom + 20.0
        );
        let steps = [1, 2, 5, 10, 30, 60, 120, 300, 600, 1_800, 3_600];
        let seconds = self.end.as_secs();
        let step = steps.into_iter().find(|step| seconds / step < 12).unwrap_or(seconds / 10);
        for time in (0..=seconds / step).map(|tick| Duration::from_secs(tick * step)) {
            write!(
                svg,
                r#"<text x="{:.1}" y="{}" text-anchor="middle">{} s</text>"#,
                self.x(time),
                bottom + 15.0,
                time.as_secs()
            )?;
        }
        Ok(svg)
    }

    /// Draws a horizontal line across the time axis, with a label on its left.
    fn rule(svg: &mut String, y: f64, label: &str) -> fmt::Result {
        write!(svg, r#"<path d="M{LEFT} {y}H{RIGHT}" stroke="gray" opacity=".3"/>"#)?;
        let (x, baseline) = (LEFT - 6.0, y + 4.0);
        write!(svg, r#"<text x="{x}" y="{baseline}" text-anchor="end">{}</text>"#, escape(label))
    }

    /// Draws a shaded band for the duration of a fault.
    fn band(&self, svg: &mut String, fault: &Fault, top: f64, height: f64) -> fmt::Result {
        let left = self.x(fault.start);
        let width = (self.x(fault.end) - left).max(2.0);
        write!(
            svg,
            "<rect x=\"{left:.1}\" y=\"{top}\" width=\"{width:.1}\" height=\"{height}\" \
             fill=\"gray\" opacity=\".25\"><title>{}</title></rect>",
            escape(&fault.description)
        )
    }

    /// Draws one row per node, with faults as bars and violating events as dots.
    fn faults(&self) -> Result<String, fmt::Error> {
        let outcome = self.outcome;
        let bottom = outcome.nodes.iter().map(|_| ROW_HEIGHT).sum();
        let mut svg = self.start("Faults by node", bottom)?;
        let mut y = ROW_HEIGHT / 2.0;
        for (number, name, region) in &outcome.nodes {
            Self::rule(&mut svg, y, &format!("{region} {name}"))?;
            // A row has two lines of labels. In a long run, only those that fit are drawn.
            let mut label_ends = [0.0; 2];
            for fault in outcome.faults.iter().filter(|f| f.nodes.contains(number)) {
                self.band(&mut svg, fault, y - 10.0, 20.0)?;
                let x = self.x(fault.start) + 3.0;
                let mut lines = label_ends.iter_mut().zip([y - 1.0, y + 9.0]);
                if let Some((end, baseline)) = lines.find(|(end, _)| x > **end) {
                    write!(svg, r#"<text x="{x:.1}" y="{baseline}">{}</text>"#, fault.kind)?;
                    *end = x + 50.0;
                }
            }
            let evidence = outcome.analysis.findings.iter().flat_map(|f| &f.evidence);
            let events = evidence.filter_map(|index| outcome.log.events.get(*index));
            for event in events.filter(|event| event.node == *number) {
                write!(
                    svg,
                    r#"<circle cx="{:.1}" cy="{y}" r="4" fill="red"><title>{}</title></circle>"#,
                    self.x(event.end),
                    escape(&outcome.log.describe(event))
                )?;
            }
            y += ROW_HEIGHT;
        }
        Ok(svg + "</svg>")
    }

    fn series(&self, metric: Metric, region: &str) -> Series {
        let nodes = self.outcome.nodes.iter().filter(|(.., other)| other == region);
        let nodes: BTreeSet<u64> = nodes.map(|(number, ..)| *number).collect();
        let mut series = Series::new();
        for sample in &self.outcome.samples {
            if sample.metric == metric && nodes.contains(&sample.node) {
                let number = sample.at.as_nanos() / self.interval.as_nanos();
                let worst = series.entry(u32::try_from(number).unwrap_or(MAX_POINTS)).or_default();
                *worst = sample.value.max(*worst);
            }
        }
        series
    }

    /// Draws a series as dots, and connects those of consecutive intervals.
    fn line(&self, svg: &mut String, series: &Series, color: &str) -> fmt::Result {
        let mut path = String::new();
        for (number, value) in series {
            let continues = number.checked_sub(1).is_some_and(|n| series.contains_key(&n));
            let x = self.x(self.interval * *number + self.interval / 2);
            let y = y(*value);
            write!(path, "{}{x:.1} {y:.1}", if continues { 'L' } else { 'M' })?;
            write!(svg, r#"<circle cx="{x:.1}" cy="{y:.1}" r="2.2" fill="{color}"/>"#)?;
        }
        write!(svg, r#"<path d="{path}" fill="none" stroke="{color}" stroke-width="1.5"/>"#)
    }

    /// Draws a chart with its heading and legend.
    fn chart(&self, chart: &Chart) -> Result<String, fmt::Error> {
        let Chart { metric, title, caption } = chart;
        let mut svg = self.start(title, BOTTOM)?;
        for fault in &self.outcome.faults {
            self.band(&mut svg, fault, TOP, BOTTOM - TOP)?;
        }
        for (exponent, label) in (0..).zip(DECADES) {
            Self::rule(&mut svg, y(Duration::from_millis(10_u64.pow(exponent))), label)?;
        }
        let regions: BTreeSet<&String> = self.outcome.nodes.iter().map(|(.., r)| r).collect();
        let mut legend = String::new();
        for (region, color) in regions.into_iter().zip(REGION_COLORS.iter().cycle()) {
            let series = self.series(*metric, region);
            self.line(&mut svg, &series, color)?;
            let range = match series.values().max() {
                Some(worst) => format!("up to {}", units::duration_rounded_up(*worst)),
                None => "no data".to_owned(),
            };
            let region = escape(region);
            write!(legend, r#"<span style="color:{color}">■</span> {region}: {range}&emsp;"#)?;
        }
        Ok(format!("<h3>{title}</h3><p>{caption}<br>{legend}</p>{svg}</svg>"))
    }
}

/// Renders all drawings as an HTML fragment.
pub(super) fn render(outcome: &CheckReport) -> Result<String, fmt::Error> {
    let last_event = outcome.log.events.last().map_or(Duration::ZERO, |event| event.end);
    let end = last_event.max(outcome.duration).max(MIN_INTERVAL);
    let drawings = Drawings { outcome, end, interval: (end / MAX_POINTS).max(MIN_INTERVAL) };
    let mut html = format!(
        "<p>Shaded bands are faults, and red dots are evidence of a violation; point at one for \
         details. A line shows a region's worst value in each {}, and has a gap where there was \
         no measurement.</p>{}",
        units::duration(drawings.interval),
        drawings.faults()?
    );
    for chart in &CHARTS {
        html += &drawings.chart(chart)?;
    }
    Ok(html)
}
