//! The chart of throughput against latency, as SVG. Each cluster has a marker of its own, so that colour is not needed to
//! tell them apart.

use raftmq_testbed::chart::escaped;

use super::case::{Case, System};
use super::results::Results;
use super::table::number;
use super::works::{BASE, DEEP, Figure, SINGLE};

const WIDTH: f64 = 960.0;
const HEIGHT: f64 = 470.0;
/// The edges of the plot. The legend is to its right.
const LEFT: f64 = 60.0;
const RIGHT: f64 = 760.0;
const TOP: f64 = 12.0;
const BOTTOM: f64 = 424.0;
/// The works whose points form a curve, in order.
const POINTS: [&str; 3] = [SINGLE, BASE, DEEP];

const CIRCLE: &str = "M-5 0a5 5 0 1 0 10 0a5 5 0 1 0-10 0";
const SQUARE: &str = "M-4.5-4.5h9v9h-9z";
const UP: &str = "M0-6l6 10h-12z";
const DOWN: &str = "M0 6l6-10h-12z";
const DIAMOND: &str = "M0-6.5l5.5 6.5-5.5 6.5-5.5-6.5z";
const PLUS: &str = "M-2-6h4v4h4v4h-4v4h-4v-4h-4v-4h4z";
const HOURGLASS: &str = "M-5-5h10l-10 10h10z";
const BOW: &str = "M-5-5v10l10-10v10z";

/// The marker and the colour of each curve. The colours are Okabe and Ito's, which colour-blind readers can tell apart.
/// The markers of other systems are hollow.
const LOOKS: [(Case, &str, &str); 13] = [
    (Case::Raftmq1, HOURGLASS, "#56b4e9"),
    (Case::Raftmq3Sync, CIRCLE, "#0072b2"),
    (Case::Raftmq3Async, UP, "#009e73"),
    (Case::Raftmq3All, SQUARE, "#e69f00"),
    (Case::Raftmq3Flush, DOWN, "#cc79a7"),
    (Case::RaftmqPair, DIAMOND, "#d55e00"),
    (Case::Raftmq3Before, BOW, "#888888"),
    (Case::Raftmq3JavaClient, PLUS, "#0072b2"),
    (Case::JavaAsync, HOURGLASS, "var(--text)"),
    (Case::JavaSync2, DIAMOND, "var(--text)"),
    (Case::JavaDledger, CIRCLE, "var(--text)"),
    (Case::Kafka, SQUARE, "#d55e00"),
    (Case::Nats, UP, "#009e73"),
];

/// A logarithmic axis whose ends and ticks are 1, 2 or 5 times a power of ten.
struct Axis {
    ticks: Vec<f64>,
}

impl Axis {
    /// None without values.
    fn around(values: impl Iterator<Item = f64> + Clone) -> Option<Self> {
        let (least, most) = (values.clone().reduce(f64::min)?, values.reduce(f64::max)?);
        let steps = (-3..10).flat_map(|power| [1.0, 2.0, 5.0].map(|f| f * 10_f64.powi(power)));
        let steps: Vec<_> = steps.collect();
        let first = steps.iter().rposition(|step| *step < least)?;
        let last = steps.iter().position(|step| *step > most)?;
        Some(Self {
            ticks: steps.get(first..=last)?.to_vec(),
        })
    }

    /// The coordinate of a value on an axis that is drawn between these two.
    fn place(&self, value: f64, from: f64, to: f64) -> f64 {
        let (least, most) = (self.ticks[0], self.ticks[self.ticks.len() - 1]);
        from + (to - from) * (value / least).ln() / (most / least).ln()
    }
}

/// Work, sends a second, and latency.
type Point = (&'static str, f64, f64);

/// None when no cluster has a point.
pub fn svg(results: &Results, latency: Figure) -> Option<String> {
    let curves = LOOKS.map(|(case, ..)| -> Vec<Point> {
        let value =
            |work, figure| Some(results.cell(work, case, figure)?.value).filter(|v| *v > 0.0);
        let point = |work| Some((work, value(work, Figure::Sends)?, value(work, latency)?));
        POINTS.into_iter().filter_map(point).collect()
    });
    let across = Axis::around(curves.iter().flatten().map(|point| point.1))?;
    let up = Axis::around(curves.iter().flatten().map(|point| point.2))?;
    let (x, y) = (
        |rate| across.place(rate, LEFT, RIGHT),
        |ms| up.place(ms, BOTTOM, TOP),
    );
    let name = latency.facts().name;
    let mut svg = format!(
        "<svg viewBox=\"0 0 {WIDTH} {HEIGHT}\" role=\"img\" aria-label=\"sends a second against {name}\">\n"
    );
    for tick in &across.ticks {
        svg += &format!(
            "<path class=\"grid\" d=\"M{at:.1} {TOP}V{BOTTOM}\"/><text class=\"time\" x=\"{at:.1}\" y=\"{}\">{}</text>\n",
            BOTTOM + 16.0,
            number(*tick).trim_end_matches(".0"),
            at = x(*tick),
        );
    }
    for tick in &up.ticks {
        svg += &format!(
            "<path class=\"grid\" d=\"M{LEFT} {at:.1}H{RIGHT}\"/><text class=\"value\" x=\"{}\" y=\"{at:.1}\" dy=\"4\">{}</text>\n",
            LEFT - 6.0,
            (tick * 1000.0).round() / 1000.0,
            at = y(*tick),
        );
    }
    svg += &format!(
        "<text class=\"time\" x=\"{}\" y=\"{}\">sends a second (right is better)</text>\n\
         <text class=\"time\" transform=\"translate(14 {}) rotate(-90)\">{name} (lower is better)</text>\n",
        (LEFT + RIGHT) / 2.0,
        HEIGHT - 8.0,
        (TOP + BOTTOM) / 2.0,
    );
    let drawn = LOOKS
        .iter()
        .zip(&curves)
        .filter(|(_, points)| !points.is_empty());
    for (row, ((case, shape, colour), points)) in (0..).zip(drawn) {
        let (dashes, fill) = match case.system() {
            System::RaftMq => ("none", *colour),
            System::RocketMq => ("7 4", "var(--page)"),
            _ => ("2 3", "var(--page)"),
        };
        let line =
            |points: &str| format!("<polyline stroke-dasharray=\"{dashes}\" points=\"{points}\"/>");
        let marker = |x: f64, y: f64, title: &str| {
            format!(
                "<path d=\"{shape}\" transform=\"translate({x:.1} {y:.1})\" style=\"fill:{fill};stroke:{colour}\"><title>{}</title></path>",
                escaped(title)
            )
        };
        let places = points
            .iter()
            .map(|(_, rate, ms)| format!("{:.1},{:.1} ", x(*rate), y(*ms)));
        svg += &format!(
            "<g class=\"curve\" style=\"--c:{colour}\">{}",
            line(&places.collect::<String>())
        );
        for (work, rate, ms) in points {
            let title = format!(
                "{}, {work}: {} sends/s, {} ms",
                case.name(),
                number(*rate),
                number(*ms)
            );
            svg += &marker(x(*rate), y(*ms), &title);
        }
        let (key_x, key_y) = (RIGHT + 38.0, TOP + 10.0 + 24.0 * f64::from(row));
        svg += &line(&format!(
            "{},{key_y} {},{key_y}",
            key_x - 20.0,
            key_x + 20.0
        ));
        svg += &marker(key_x, key_y, case.description());
        svg += &format!(
            "<text x=\"{}\" y=\"{key_y}\" dy=\"4\">{}</text></g>\n",
            key_x + 26.0,
            case.name()
        );
    }
    Some(svg + "</svg>\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_axis_is_logarithmic_and_has_room_even_for_one_value() {
        let axis = Axis::around([1.5, 70.0].into_iter()).unwrap();
        assert_eq!(axis.ticks, [1.0, 2.0, 5.0, 10.0, 20.0, 50.0, 100.0]);
        assert!((axis.place(10.0, 400.0, 0.0) - 200.0).abs() < 1e-6);
        assert_eq!(
            Axis::around([2.0].into_iter()).unwrap().ticks,
            [1.0, 2.0, 5.0]
        );
    }
}
