//! A line chart as SVG. Lines have colour classes; [`STYLE`] defines them for light and dark pages.

use std::collections::HashSet;
use std::fmt::Write;

/// Style sheet of a page with charts and tables.
pub const STYLE: &str = include_str!("chart.css");

/// Size of the drawing and of the margins around the plot.
const WIDTH: f64 = 960.0;
const HEIGHT: f64 = 316.0;
const LEFT: f64 = 64.0;
const RIGHT: f64 = 16.0;
const TOP: f64 = 50.0;
/// Rows for the labels of bands and marks.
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
/// Bands or marks of one colour that are closer than this are drawn as one, so the size of a drawing is bounded.
const MERGE_WIDTH: f64 = 2.0;
/// Longer labels are cut, letters.
const MAX_LABEL: usize = 48;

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
        self.draw(1.0, GAP)
    }

    /// As [`Self::svg`], for times in minutes.
    pub fn svg_in_minutes(&self) -> String {
        self.draw(60.0, GAP)
    }

    /// As [`Self::svg`], for lines with one point every `step` seconds.
    pub fn svg_with_step(&self, step: f64) -> String {
        self.draw(1.0, GAP * step)
    }

    /// Times are multiples of `unit` seconds.
    fn draw(&self, unit: f64, gap: f64) -> String {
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
        let time = |t: f64| time_text(t * unit);
        let mut labels = Labels::default();
        self.draw_bands(&mut svg, &mut labels, end, x_of, time);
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
        let (axis_unit, axis_name) = time_unit(end * unit);
        for t in steps(end * unit / axis_unit) {
            let at = t * axis_unit / unit;
            if at <= end {
                let _ = writeln!(
                    svg,
                    "<text class=\"time\" x=\"{:.1}\" y=\"{}\">{t} {axis_name}</text>",
                    x_of(at),
                    HEIGHT - 8.0
                );
            }
        }
        self.draw_marks(&mut svg, &mut labels, end, x_of, time);
        for series in &self.series {
            let dashed = if series.dashed { " dashed" } else { "" };
            for part in series.points.chunk_by(|a, b| b.0 - a.0 < gap) {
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
                    "<circle cx=\"{:.1}\" cy=\"{:.1}\" r=\"5\"><title>{}, {}: {}</title></circle>",
                    x_of(*t),
                    y_of(*v),
                    escaped(&series.label),
                    time(*t),
                    (self.format)(*v)
                );
            }
        }
        svg + "</svg>\n"
    }

    fn draw_bands(
        &self,
        svg: &mut String,
        labels: &mut Labels,
        end: f64,
        x_of: impl Fn(f64) -> f64,
        time: impl Fn(f64) -> String,
    ) {
        let mut bands = Vec::from_iter(self.bands.iter().filter(|band| band.from <= end));
        bands.sort_by(|a, b| a.from.total_cmp(&b.from));
        // The first band of each rectangle, its end, and the number of further bands.
        let mut merged: Vec<(&Band, f64, usize)> = Vec::new();
        for band in bands {
            let same_color = merged.iter_mut().rfind(|m| m.0.color == band.color);
            match same_color.filter(|m| x_of(band.from) - x_of(m.0.from) < MERGE_WIDTH) {
                Some((_, to, more)) => (*to, *more) = (to.max(band.to), *more + 1),
                None => merged.push((band, band.to, 0)),
            }
        }
        for (band, to, more) in merged {
            let x = x_of(band.from.max(0.0));
            let width = (x_of(to.clamp(0.0, end)) - x).max(1.0);
            let more = match more {
                0 => String::new(),
                more => format!(" and {more} more"),
            };
            // The solid cap shows the colour of a band that is too narrow for its pale area.
            let _ = writeln!(
                svg,
                "<rect class=\"band c{0}\" x=\"{x:.1}\" y=\"{TOP}\" width=\"{width:.1}\" height=\"{1}\">\
                 <title>{2}{more}, {3} to {4}</title></rect>\
                 <rect class=\"label c{0}\" x=\"{x:.1}\" y=\"{5}\" width=\"{width:.1}\" height=\"3\"/>",
                band.color,
                HEIGHT - TOP - BOTTOM,
                escaped(&band.label),
                time(band.from),
                time(to),
                TOP - 3.0,
            );
            labels.draw(svg, x, &band.label, band.color, TOP);
        }
    }

    fn draw_marks(
        &self,
        svg: &mut String,
        labels: &mut Labels,
        end: f64,
        x_of: impl Fn(f64) -> f64,
        time: impl Fn(f64) -> String,
    ) {
        let mut drawn = HashSet::new();
        for mark in self.marks {
            let x = x_of(mark.at.clamp(0.0, end));
            let is_outside = x_of(mark.at) > WIDTH;
            if is_outside || labels.draw(svg, x, &mark.label, mark.color, HEIGHT - BOTTOM) {
                continue;
            }
            // Hundreds of full lines would hide the data.
            if drawn.insert((mark.color, (x / MERGE_WIDTH) as u32)) {
                let _ = writeln!(
                    svg,
                    "<rect class=\"label c{}\" x=\"{x:.1}\" y=\"{}\" width=\"1\" height=\"6\"><title>{}, {}</title></rect>",
                    mark.color,
                    HEIGHT - BOTTOM,
                    escaped(&mark.label),
                    time(mark.at)
                );
            }
        }
    }
}

/// The ranges that labels occupy in each row above the plot.
#[derive(Default)]
struct Labels([Vec<(f64, f64)>; ROWS]);

impl Labels {
    /// Draws a label in the first row with room, and a line from it down to `bottom`. Returns false if no row has room.
    fn draw(&mut self, svg: &mut String, x: f64, label: &str, color: usize, bottom: f64) -> bool {
        let label: String = label.chars().take(MAX_LABEL).collect();
        let width = label.chars().count() as f64 * LETTER;
        // Near the right edge a label is left of its line.
        let (start, anchor, side) = match x + 4.0 + width > WIDTH {
            true => (x - 4.0 - width, x - 4.0, " value"),
            false => (x, x + 4.0, ""),
        };
        let range = (start, start + 4.0 + width + LETTER);
        let is_free = |row: &Vec<(f64, f64)>| row.iter().all(|r| r.1 <= range.0 || range.1 <= r.0);
        let Some(row) = self.0.iter().position(is_free) else {
            return false;
        };
        self.0[row].push(range);
        let y = 11 + 13 * row;
        let _ = writeln!(
            svg,
            "<line class=\"mark c{color}\" x1=\"{x:.1}\" x2=\"{x:.1}\" y1=\"{}\" y2=\"{bottom}\"/>\
             <text class=\"label{side} c{color}\" x=\"{anchor:.1}\" y=\"{y}\">{}</text>",
            y - 8,
            escaped(&label)
        );
        true
    }
}

/// The unit of a time axis of this many seconds, and its name.
fn time_unit(seconds: f64) -> (f64, &'static str) {
    match seconds {
        ..600.0 => (1.0, "s"),
        ..18_000.0 => (60.0, "min"),
        _ => (3_600.0, "h"),
    }
}

/// A time since the start of a run, for people.
pub fn time_text(seconds: f64) -> String {
    let whole = seconds as u64;
    match whole {
        ..600 => format!("{seconds:.1} s"),
        600..3_600 => format!("{} min {} s", whole / 60, whole % 60),
        _ => format!(
            "{} h {} min {} s",
            whole / 3_600,
            whole / 60 % 60,
            whole % 60
        ),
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
    fn thousands_of_events_leave_a_small_drawing_with_visible_labels() {
        let times = || (0..20_000).map(|n| f64::from(n) * 4.0);
        let bands = times().map(|from| Band {
            from,
            to: from + 1.0,
            label: "kill".to_owned(),
            color: 1,
        });
        let marks = times().map(|at| Mark {
            at,
            label: "election".to_owned(),
            color: 2,
        });
        let chart = Chart {
            title: "",
            log: false,
            series: vec![Series {
                label: "x".to_owned(),
                color: 0,
                dashed: false,
                points: vec![(40_000.0, 1.0), (80_000.0, 2.0)],
            }],
            marks: &Vec::from_iter(marks),
            bands: &Vec::from_iter(bands),
            format: |v| v.to_string(),
        };
        let svg = chart.svg_with_step(40_000.0);
        assert!(svg.len() < 200_000, "{}", svg.len());
        assert!(svg.contains(">kill</text>") && svg.contains(">20 h</text>"));
        assert_eq!(svg.matches("<polyline").count(), 1);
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
