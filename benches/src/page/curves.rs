//! The chart of throughput against latency, as SVG. Each curve has a marker of its own, so that colour is not needed to
//! tell them apart.

use raftmq_testbed::chart::escaped;

use super::number::number;

const WIDTH: f64 = 960.0;
const HEIGHT: f64 = 470.0;
/// The edges of the plot. The legend is to its right.
const LEFT: f64 = 60.0;
const RIGHT: f64 = 760.0;
const TOP: f64 = 12.0;
const BOTTOM: f64 = 424.0;

pub const CIRCLE: &str = "M-5 0a5 5 0 1 0 10 0a5 5 0 1 0-10 0";
pub const SQUARE: &str = "M-4.5-4.5h9v9h-9z";
pub const UP: &str = "M0-6l6 10h-12z";
pub const DOWN: &str = "M0 6l6-10h-12z";
pub const DIAMOND: &str = "M0-6.5l5.5 6.5-5.5 6.5-5.5-6.5z";
pub const PLUS: &str = "M-2-6h4v4h4v4h-4v4h-4v-4h-4v-4h4z";
pub const HOURGLASS: &str = "M-5-5h10l-10 10h10z";
pub const BOW: &str = "M-5-5v10l10-10v10z";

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

/// One line of the chart.
pub struct Curve {
    pub name: String,
    pub description: String,
    /// The marker, such as [`CIRCLE`].
    pub shape: &'static str,
    pub colour: &'static str,
    /// SVG's `stroke-dasharray`. A dashed curve has hollow markers.
    pub dashes: Option<&'static str>,
    /// The load's name, sends a second, and the latency in ms. Both are above 0.
    pub points: Vec<(String, f64, f64)>,
}

/// `name` is that of the latency. None when no curve has a point.
pub fn svg(curves: &[Curve], name: &str) -> Option<String> {
    let points = curves.iter().flat_map(|curve| &curve.points);
    let across = Axis::around(points.clone().map(|point| point.1))?;
    let up = Axis::around(points.map(|point| point.2))?;
    let (x, y) = (
        |rate| across.place(rate, LEFT, RIGHT),
        |ms| up.place(ms, BOTTOM, TOP),
    );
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
    let drawn = curves.iter().filter(|curve| !curve.points.is_empty());
    for (row, curve) in (0..).zip(drawn) {
        let Curve {
            shape,
            colour,
            dashes,
            points,
            ..
        } = curve;
        let fill = dashes.map_or(*colour, |_| "var(--page)");
        let dashes = dashes.unwrap_or("none");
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
                curve.name,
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
        svg += &marker(key_x, key_y, &curve.description);
        svg += &format!(
            "<text x=\"{}\" y=\"{key_y}\" dy=\"4\">{}</text></g>\n",
            key_x + 26.0,
            escaped(&curve.name)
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
