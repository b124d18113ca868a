//! Renders bar charts as SVG.

const WIDTH: usize = 760;
const MARGIN: usize = 16;
const ROW_HEIGHT: usize = 26;
/// The left edge of the bars.
const BARS_X: usize = 250;
/// The length of a panel's longest bar.
const BAR_WIDTH_MAX: f64 = 420.0;
/// The background is opaque, because the page's theme can differ from the system's.
const STYLE: &str = "
text { font: 14px system-ui, sans-serif; fill: #1f2328 }
.title { font-weight: 600 } .page { fill: #fff } .ours { fill: #0969da } .peer { fill: #8c959f }
@media (prefers-color-scheme: dark) {
  text { fill: #e6edf3 } .page { fill: #0d1117 } .ours { fill: #4493f8 } .peer { fill: #6e7681 }
}
";

/// A labeled time.
pub(super) struct Bar {
    pub(super) label: &'static str,
    pub(super) micros: f64,
}

/// Formats microseconds with at least two significant digits.
pub(super) fn micros(value: f64) -> String {
    let decimals = usize::from(value < 10.0) + usize::from(value < 1.0);
    format!("{value:.decimals$}")
}

/// Renders titled panels, each with its own linear scale. Tidegate's bars are highlighted.
pub(super) fn render(panels: &[(String, Vec<Bar>)]) -> String {
    let (mut elements, mut y) = (Vec::new(), 0);
    for (title, bars) in panels {
        y += MARGIN + MARGIN;
        elements.push(format!(r#"<text class="title" x="{MARGIN}" y="{y}">{title}</text>"#));
        let longest = bars.iter().map(|bar| bar.micros).fold(f64::MIN_POSITIVE, f64::max);
        for Bar { label, micros: value } in bars {
            y += ROW_HEIGHT;
            let class = if label.starts_with("Tidegate") { "ours" } else { "peer" };
            let width = (BAR_WIDTH_MAX * value / longest).max(1.0);
            let (top, end, value) = (y - 14, BARS_X as f64 + width + 8.0, micros(*value));
            let size = format!(r#"width="{width:.1}" height="18""#);
            elements.extend([
                format!(r#"<text x="{MARGIN}" y="{y}">{label}</text>"#),
                format!(r#"<rect class="{class}" x="{BARS_X}" y="{top}" {size}/>"#),
                format!(r#"<text x="{end:.1}" y="{y}">{value} µs</text>"#),
            ]);
        }
        y += MARGIN / 2;
    }
    let (height, elements) = (y + MARGIN, elements.join("\n"));
    format!(
        r#"<svg xmlns="http://www.w3.org/2000/svg" role="img"
 width="{WIDTH}" height="{height}" viewBox="0 0 {WIDTH} {height}">
<title>CPU time per decision</title>
<style>{STYLE}</style>
<rect class="page" width="100%" height="100%" rx="6"/>
{elements}
</svg>
"#
    )
}
