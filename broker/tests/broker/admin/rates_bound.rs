//! Beyond the bound of detailed statistics only messages are counted, and the log says so.

use std::sync::mpsc::{Sender, channel};
use std::time::Duration;

use raftmq_broker_core::stats::items::{ItemStats, MAX_ITEMS};
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Level, Metadata, Subscriber};

/// Passes on the fields of each warning.
struct Warnings(Sender<String>);

impl Subscriber for Warnings {
    fn enabled(&self, _: &Metadata<'_>) -> bool {
        true
    }

    fn event(&self, event: &Event<'_>) {
        if *event.metadata().level() == Level::WARN {
            self.0.send(format!("{event:?}")).unwrap();
        }
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}
    fn record_follows_from(&self, _: &Id, _: &Id) {}
    fn enter(&self, _: &Id) {}
    fn exit(&self, _: &Id) {}
}

#[test]
fn topics_beyond_the_bound_have_their_rates() {
    let stats = ItemStats::default();
    for n in 0..MAX_ITEMS {
        stats.stored((&format!("t{n}"), 0), 1, 10, Duration::ZERO);
        stats.pulled(&format!("t{n}"), "g", 1, 10);
    }
    stats.stored(("late", 0), 30, 300, Duration::ZERO);
    stats.pulled("late", "g", 20, 200);
    stats.look(|topic| topic == "late", |_| true);
    assert_eq!(stats.put_tps("late"), 3.0);
    assert_eq!(stats.get_tps("late", "g"), 2.0);
    assert_eq!(stats.out_rates().get("late"), Some(&2.0));

    // Its counts go on when the others have made room.
    stats.stored(("late", 0), 10, 100, Duration::ZERO);
    stats.look(|_| true, |_| true);
    let counts = stats.view("TOPIC_PUT_NUMS", "late", "").unwrap();
    assert_eq!((counts.stats_minute.tps, counts.stats_day.sum), (2.0, 40));
    assert!(stats.view("TOPIC_PUT_SIZE", "late", "").is_none());
}

#[test]
fn one_warning_is_logged_each_time_the_bound_is_reached() {
    let (sender, warnings) = channel();
    let _listening = tracing::subscriber::set_default(Warnings(sender));
    let stats = ItemStats::default();
    let store = |n: usize| stats.stored((&format!("t{n}"), 0), 1, 10, Duration::ZERO);
    let sample = |are_kept: bool| {
        stats.look(|_| are_kept, |_| true);
        Vec::from_iter(warnings.try_iter())
    };
    for _ in 0..2 {
        (1..MAX_ITEMS).for_each(store);
        assert_eq!(sample(true), [""; 0]);
        store(0);
        let logged = sample(true);
        assert!(
            matches!(&logged[..], [one] if one.contains("topics with sends")),
            "{logged:?}"
        );
        // The second sample removes all items.
        assert_eq!([sample(true), sample(false)].concat(), [""; 0]);
    }
}
