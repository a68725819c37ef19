//! Clients that come and go.

use raftmq_remoting::body::SubscriptionData;
use raftmq_remoting::command::LanguageCode;

use super::line::Notice;
use super::subscriptions::{Subscription, Subscriptions};
use super::*;
use crate::filter::{BY_CLASS, BadFilter, MessageFilter, TagFilter};

fn data(topic: &str, expression: &str, version: i64) -> SubscriptionData {
    SubscriptionData {
        topic: topic.into(),
        sub_string: expression.into(),
        sub_version: version,
        ..Default::default()
    }
}

#[derive(Clone, Copy)]
struct Dumb {
    id: u64,
    user: Option<&'static str>,
    closed: bool,
}

const DUMB: Dumb = Dumb {
    id: 7,
    user: None,
    closed: false,
};

impl Line for Dumb {
    fn id(&self) -> u64 {
        self.id
    }
    fn user(&self) -> Option<&str> {
        self.user
    }
    fn takes_replies(&self) -> bool {
        true
    }
    fn remote(&self) -> std::net::SocketAddr {
        ([127, 0, 0, 1], 1).into()
    }
    fn is_closed(&self) -> bool {
        self.closed
    }
    fn close(&self, _: &str) {}
    fn tell(&self, _: &Notice) {}
    fn protocol(&self) -> &'static str {
        "remoting"
    }

    fn as_any(&self) -> &dyn std::any::Any {
        self
    }
}

fn seen(line: Dumb, client_id: &str) -> SeenClient {
    SeenClient {
        sender: HeartbeatSender {
            line: Arc::new(line),
            language: LanguageCode::Java,
            version: 0,
        },
        client_id: client_id.into(),
        now: Instant::now(),
        presence: Presence::Heard,
    }
}

#[test]
fn replies_go_to_nobody_while_two_users_say_that_they_are_the_client() {
    let of = |id, user| Dumb {
        id,
        user: Some(user),
        ..DUMB
    };
    let gone = |line| Dumb {
        closed: true,
        ..line
    };
    let steps = [
        (of(1, "alice"), Some(1)),
        // She connects anew.
        (of(2, "alice"), Some(2)),
        (of(3, "mallory"), None),
        (of(4, "alice"), None),
        (gone(of(5, "mallory")), Some(4)),
        (of(4, "alice"), Some(4)),
    ];
    let mut tables = ClientTables::default();
    for (line, goes_to) in steps {
        assert_eq!(tables.producer_seen("g", &seen(line, "c")), Ok(()));
        assert_eq!(tables.producer("c").map(|line| line.id()), goes_to);
    }
    (1..=5).for_each(|line| tables.remove_producer("g", line));
    assert!(tables.producer_ids.is_empty());
}

#[test]
fn a_connection_is_known_by_its_last_name_alone() {
    let mut tables = ClientTables::default();
    for n in 0..1_000 {
        let seen = seen(DUMB, &format!("c{n}"));
        assert_eq!(tables.producer_seen("g", &seen), Ok(()));
    }
    assert_eq!(
        tables
            .producer_ids
            .keys()
            .map(|id| &**id)
            .collect::<Vec<_>>(),
        ["c999"]
    );
    tables.remove_producer("g", 7);
    assert_eq!(tables.producer_ids.len(), 0);
}

#[test]
fn subscriptions_merge() {
    let mut table = Subscriptions::default();
    let mut state = |line, all| {
        let changed = table.state(line, DUMB.remote(), all);
        (changed, table.get("T").map(|one| one.data.sub_version))
    };
    assert_eq!(state(1, vec![data("T", "*", 1)]), (true, Some(1)));
    assert_eq!(state(1, vec![data("T", "*", 1)]), (false, Some(1)));
    // Another filter is no change of the membership.
    assert_eq!(state(2, vec![data("T", "a", 5)]), (false, Some(5)));
    assert_eq!(state(1, vec![data("T", "*", 2)]), (false, Some(5)));
    // A member's latest statement counts, also if its clock has gone back.
    assert_eq!(state(2, vec![data("T", "*", 3)]), (false, Some(3)));
    assert_eq!(state(2, vec![data("U", "*", 1)]), (true, Some(2)));
    assert_eq!(state(1, vec![data("U", "*", 1)]), (true, None));
    assert_eq!(table.growth(1, &[data("U", "*", 9)]), 0);
    table.leave(1);
    assert!(table.has("U"));
    table.leave(2);
    assert_eq!((table.is_empty(), table.bytes()), (true, 0));
}

#[test]
fn filters_of_subscriptions() {
    assert_eq!(
        Subscription::new(data("T", "*", 1)).filter,
        Ok(MessageFilter::Tags(TagFilter::All))
    );
    let sql = |text| SubscriptionData {
        expression_type: "SQL92".into(),
        ..data("T", text, 1)
    };
    assert!(Subscription::new(sql("a > 1")).filter.is_ok());
    assert!(Subscription::new(sql("a >")).filter.is_err());
    let by_class = SubscriptionData {
        class_filter_mode: true,
        ..data("T", "org.example.MyFilter", 1)
    };
    let refused = Subscription::new(by_class).filter;
    assert_eq!(refused, Err(BadFilter(BY_CLASS.to_owned())));
    let mut tags = data("T", "a", 1);
    tags.code_set.insert(97);
    assert_eq!(
        Subscription::new(tags).filter,
        Ok(MessageFilter::Tags(TagFilter::of_codes(vec![97])))
    );
}
