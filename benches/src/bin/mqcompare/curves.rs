//! The curve of each cluster in the chart of throughput against latency.

use raftmq_benches::page::curves::{
    self, BOW, CIRCLE, Curve, DIAMOND, DOWN, HOURGLASS, PLUS, SQUARE, UP,
};

use super::case::{Case, System};
use super::results::Results;
use super::works::{BASE, DEEP, Figure, SINGLE};

/// The works whose points form a curve, in order.
const POINTS: [&str; 3] = [SINGLE, BASE, DEEP];

/// The marker and the colour of each curve. The colours are Okabe and Ito's, which colour-blind readers can tell apart.
/// The markers of other systems are hollow.
const LOOKS: [(Case, &str, &str); 17] = [
    (Case::Raftmq1, HOURGLASS, "#56b4e9"),
    (Case::Raftmq3Sync, CIRCLE, "#0072b2"),
    (Case::Raftmq3Async, UP, "#009e73"),
    (Case::Raftmq3All, SQUARE, "#e69f00"),
    (Case::Raftmq3Flush, DOWN, "#cc79a7"),
    (Case::RaftmqPair, DIAMOND, "#d55e00"),
    (Case::Raftmq3Before, BOW, "#888888"),
    (Case::Raftmq3AsyncBefore, UP, "#888888"),
    (Case::Raftmq3Secret, SQUARE, "#0072b2"),
    (Case::Raftmq3Sets, DIAMOND, "#0072b2"),
    (Case::Raftmq3JavaClient, PLUS, "#0072b2"),
    (Case::JavaAsync, HOURGLASS, "var(--text)"),
    (Case::JavaAsync2, UP, "var(--text)"),
    (Case::JavaSync2, DIAMOND, "var(--text)"),
    (Case::JavaDledger, CIRCLE, "var(--text)"),
    (Case::Kafka, SQUARE, "#d55e00"),
    (Case::Nats, UP, "#009e73"),
];

/// A cluster's curve through these points. None for a cluster that is never drawn.
pub fn curve(case: Case, points: Vec<(String, f64, f64)>) -> Option<Curve> {
    let (_, shape, colour) = LOOKS.into_iter().find(|(of, ..)| *of == case)?;
    Some(Curve {
        name: case.name().to_owned(),
        description: case.description().to_owned(),
        shape,
        colour,
        dashes: match case.system() {
            System::RaftMq => None,
            System::RocketMq => Some("7 4"),
            _ => Some("2 3"),
        },
        points,
    })
}

/// None when no cluster has a point.
pub fn svg(results: &Results, latency: Figure) -> Option<String> {
    let curves = LOOKS.into_iter().filter_map(|(case, ..)| {
        let value =
            |work, figure| Some(results.cell(work, case, figure)?.value).filter(|v| *v > 0.0);
        let point = |work: &'static str| {
            let rate = value(work, Figure::Sends)?;
            Some((work.to_owned(), rate, value(work, latency)?))
        };
        curve(case, POINTS.into_iter().filter_map(point).collect())
    });
    curves::svg(&Vec::from_iter(curves), latency.facts().name)
}
