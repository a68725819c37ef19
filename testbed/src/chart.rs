//! A line chart as SVG. Lines have colour classes; [`STYLE`] defines them for light and dark pages.

use std::fmt::Write;

/// Style sheet of a page with charts and tables.
pub const STYLE: &str = include_str!("chart.css");

/// Size of the drawing and of the margins around the plot.
const WIDTH: f64 = 960.0;
const HEIGHT: f64 = 316.0;
const LEFT: f64 = 64.0;
const RIGHT: f64 = 16.0;
const TOP: f64 = 50.0;
/// Rows for the labels of marks.
const ROWS: usize = 3;
const BOTTOM: f64 = 30.0;
/// Most steps of an axis.
const STEPS: f64 = 6.0;
/// Longest line whose points show their value under the pointer.
const TELLING: usize = 600;
/// Points further apart than this, s, are not connected.
const GAP: f64 = 1.9;
/// Approximate width of a letter of a label.
const LETTER: f64 = 6.2;

/// One line.
pub struct Series {
    pub label: String,
    /// Number of its colour.
    pub color: usize,
    pub dashed: bool,
    /// Seconds and value, sorted.
    pub points: Vec<(f64, f64)>,
}

/// An event.
pub struct Mark {
    pub at: f64,
    pub label: String,
    pub color: usize,
}

/// A period of time.
pub struct Band {
    pub from: f64,
    pub to: f64,
    pub label: String,
    pub color: usize,
}

pub struct Chart<'a> {
    /// The title, for screen readers.
    pub title: &'a str,
    /// The value axis is logarithmic.
    pub log: bool,
    pub series: Vec<Series>,
    pub marks: &'a [Mark],
    /// Drawn behind everything else. Overlapping bands stay visible.
    pub bands: &'a [Band],
    /// Formats a value.
    pub format: fn(f64) -> String,
}

impl Chart<'_> {
    /// The drawing; empty without any point.
    pub fn svg(&self) -> String {
        let points = || self.series.iter().flat_map(|s| &s.points);
        let end = points().map(|p| p.0).fold(1.0, f64::max);
        let most = points().map(|p| p.1).fold(1.0, f64::max);
        let least = points()
            .map(|p| p.1)
            .filter(|v| *v > 0.0)
            .fold(most, f64::min);
        if points().next().is_none() {
            return String::new();
        }
        let ticks = if self.log {
            decades(least, most)
        } else {
            steps(most)
        };
        let (low, high) = (ticks[0], ticks[ticks.len() - 1]);
        let y_of = |value: f64| {
            let part = if self.log {
                (value.max(low) / low).log10() / (high / low).log10()
            } else {
                value / high
            };
            HEIGHT - BOTTOM - part * (HEIGHT - TOP - BOTTOM)
        };
        let x_of = |t: f64| LEFT + t / end * (WIDTH - LEFT - RIGHT);
        let mut svg = format!(
            "<svg viewBox=\"0 0 {WIDTH} {HEIGHT}\" role=\"img\" aria-label=\"{}\">\n",
            escaped(self.title)
        );
        for band in self.bands {
            let (from, to) = (
                x_of(band.from.clamp(0.0, end)),
                x_of(band.to.clamp(0.0, end)),
            );
            let _ = writeln!(
                svg,
                "<rect class=\"band c{}\" x=\"{from:.1}\" y=\"{TOP}\" width=\"{:.1}\" height=\"{}\"><title>{}, \
                 {:.1} to {:.1} s</title></rect>",
                band.color,
                (to - from).max(1.0),
                HEIGHT - TOP - BOTTOM,
                escaped(&band.label),
                band.from,
                band.to
            );
        }
        // Writing to a String cannot fail.
        for value in &ticks {
            let (y, text) = (y_of(*value), (self.format)(*value));
            let _ = writeln!(
                svg,
                "<line class=\"grid\" x1=\"{LEFT}\" x2=\"{}\" y1=\"{y:.1}\" y2=\"{y:.1}\"/>\
                 <text class=\"value\" x=\"{}\" y=\"{:.1}\">{text}</text>",
                WIDTH - RIGHT,
                LEFT - 8.0,
                y + 4.0
            );
        }
        for t in steps(end).into_iter().filter(|t| *t <= end) {
            let _ = writeln!(
                svg,
                "<text class=\"time\" x=\"{:.1}\" y=\"{}\">{t} s</text>",
                x_of(t),
                HEIGHT - 8.0
            );
        }
        self.draw_marks(&mut svg, x_of);
        for series in &self.series {
            let dashed = if series.dashed { " dashed" } else { "" };
            for part in series.points.chunk_by(|a, b| b.0 - a.0 < GAP) {
                let line: Vec<_> = part
                    .iter()
                    .map(|(t, v)| format!("{:.1},{:.1}", x_of(*t), y_of(*v)))
                    .collect();
                let _ = writeln!(
                    svg,
                    "<polyline class=\"c{}{dashed}\" points=\"{}\"/>",
                    series.color,
                    line.join(" ")
                );
            }
            if series.points.len() > TELLING {
                continue;
            }
            for (t, v) in &series.points {
                let _ = writeln!(
                    svg,
                    "<circle cx=\"{:.1}\" cy=\"{:.1}\" r=\"5\"><title>{}, {t:.1} s: {}</title></circle>",
                    x_of(*t),
                    y_of(*v),
                    escaped(&series.label),
                    (self.format)(*v)
                );
            }
        }
        svg + "</svg>\n"
    }

    /// As [`Self::svg`], for times in minutes.
    pub fn svg_in_minutes(&self) -> String {
        let svg = self.svg().replace(" s</text>", " min</text>");
        svg.replace(" s</title>", " min</title>")
            .replace(" s: ", " min: ")
    }

    /// Labels that would overlap are drawn in different rows, and left of their line near the right edge.
    fn draw_marks(&self, svg: &mut String, x_of: impl Fn(f64) -> f64) {
        let mut rows = [f64::MIN; ROWS];
        for mark in self.marks {
            let (x, width) = (x_of(mark.at), mark.label.chars().count() as f64 * LETTER);
            let left = x + 4.0 + width > WIDTH;
            let start = if left { x - 4.0 - width } else { x + 4.0 };
            let free = rows.iter().position(|end| *end <= start);
            let row = free.unwrap_or(ROWS - 1);
            rows[row] = start + width + LETTER;
            let _ = writeln!(
                svg,
                "<line class=\"mark c{}\" x1=\"{x:.1}\" x2=\"{x:.1}\" y1=\"{}\" y2=\"{}\"/>\
                 <text class=\"label c{}\" x=\"{start:.1}\" y=\"{}\">{}</text>",
                mark.color,
                TOP - 12.0,
                HEIGHT - BOTTOM,
                mark.color,
                11 + 13 * row,
                escaped(&mark.label)
            );
        }
    }
}

/// Round values from 0 to `most` or a little more.
fn steps(most: f64) -> Vec<f64> {
    let rough = most / STEPS;
    let power = 10_f64.powf(rough.log10().floor());
    let step = [1.0, 2.0, 5.0, 10.0]
        .map(|n| n * power)
        .into_iter()
        .find(|s| *s >= rough)
        .unwrap_or(rough);
    (0..=(most / step).ceil() as u32)
        .map(|n| (f64::from(n) * step * 1e6).round() / 1e6)
        .collect()
}

/// Powers of ten around both values.
fn decades(least: f64, most: f64) -> Vec<f64> {
    let low = least.log10().floor() as i32;
    let high = (most.log10().ceil() as i32).max(low + 1);
    (low..=high).map(|n| 10_f64.powi(n)).collect()
}

/// An SVG file with several drawings and their titles.
pub fn file(drawings: &[(&str, String)]) -> String {
    /// Height of a title.
    const TITLE: f64 = 30.0;
    let one = TITLE + HEIGHT;
    let mut svg = format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {WIDTH} {}\">\n<style>{STYLE}</style>\n\
         <rect class=\"page\" width=\"100%\" height=\"100%\"/>\n",
        one * drawings.len() as f64
    );
    for (i, (title, drawing)) in drawings.iter().enumerate() {
        let y = one * i as f64;
        // The inner part of the drawing, without its own `<svg>`.
        let drawn = drawing.split_once('>').map_or("", |(_, drawn)| drawn);
        let drawn = drawn.trim_end().trim_end_matches("</svg>");
        let _ = writeln!(
            svg,
            "<text class=\"title\" x=\"{LEFT}\" y=\"{}\">{}</text>\n<g transform=\"translate(0 {})\">{drawn}</g>",
            y + 20.0,
            escaped(title),
            y + TITLE
        );
    }
    svg + "</svg>\n"
}

/// Escapes text for HTML.
pub fn escaped(text: &str) -> String {
    text.replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('>', "&gt;")
        .replace('"', "&quot;")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn axes_are_round() {
        assert_eq!(steps(10.0), [0.0, 2.0, 4.0, 6.0, 8.0, 10.0]);
        assert_eq!(steps(61_000.0).last(), Some(&80_000.0));
        assert_eq!(steps(1.0).len(), 6);
        assert_eq!(decades(150.0, 12_000.0), [100.0, 1e3, 1e4, 1e5]);
        assert_eq!(decades(1.0, 1.0), [1.0, 10.0]);
    }

    #[test]
    fn points_lie_inside() {
        let chart = Chart {
            title: "a<b",
            log: true,
            series: vec![Series {
                label: "x".to_owned(),
                color: 0,
                dashed: false,
                points: vec![(1.0, 0.0), (2.0, 5e6)],
            }],
            marks: &[],
            bands: &[Band {
                from: 1.5,
                to: 9.0,
                label: "kill".to_owned(),
                color: 1,
            }],
            format: |v| v.to_string(),
        };
        let svg = chart.svg();
        assert!(svg.contains("a&lt;b"));
        // A band that ends after the last point is cut there.
        let band = format!("width=\"{:.1}\"", (WIDTH - LEFT - RIGHT) / 4.0);
        assert!(svg.contains(&band), "{svg}");
        let (_, rest) = svg.split_once("<polyline class=\"c0\" points=\"").unwrap();
        let (line, _) = rest.split_once('"').unwrap();
        for point in line.split(' ') {
            let (x, y) = point.split_once(',').unwrap();
            assert!((LEFT..=WIDTH).contains(&x.parse().unwrap()), "{point}");
            assert!(
                (TOP..=HEIGHT - BOTTOM).contains(&y.parse().unwrap()),
                "{point}"
            );
        }
    }
}
