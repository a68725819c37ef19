use super::*;

struct Fake<const ONE_QUEUE: bool> {
    name: &'static str,
    group: ByteStr,
    topic: ByteStr,
    is_gone: bool,
    until: Instant,
}

impl<const ONE_QUEUE: bool> WaitingConsumer for Fake<ONE_QUEUE> {
    const FOR_ONE_QUEUE: bool = ONE_QUEUE;

    fn group(&self) -> &ByteStr {
        &self.group
    }

    fn topic(&self) -> &ByteStr {
        &self.topic
    }

    fn queue_id(&self) -> i32 {
        1
    }

    fn other_topics(&self) -> Vec<ByteStr> {
        match ONE_QUEUE {
            true => Vec::new(),
            false => vec![ByteStr::from(format!("retry of {}", self.group))],
        }
    }

    fn until(&self) -> Instant {
        self.until
    }

    fn is_gone(&self) -> bool {
        self.is_gone
    }
}

fn fake<const ONE_QUEUE: bool>(group: &str, name: &'static str) -> Fake<ONE_QUEUE> {
    Fake {
        name,
        group: ByteStr::from(group),
        topic: ByteStr::from("T"),
        is_gone: false,
        until: Instant::now(),
    }
}

fn waiting<const ONE_QUEUE: bool>() -> (WaitingConsumers<Fake<ONE_QUEUE>>, impl Sized) {
    let account = Account::new(100, 0);
    // Messages wake consumers only while the account has one.
    let seat = account.seat(0);
    (WaitingConsumers::new(account, 3), seat)
}

fn message(topic: &str, queue_id: i32, tags_code: i64) -> Arrived {
    Arrived {
        topic: ByteStr::from(topic),
        queue_id,
        queue_offset: 0,
        tags_code,
        store_timestamp: 0,
    }
}

fn names<const ONE_QUEUE: bool>(all: &[Fake<ONE_QUEUE>]) -> Vec<&'static str> {
    all.iter().map(|one| one.name).collect()
}

impl<C> WaitingConsumers<C> {
    /// The groups that [`run_woken`] would serve now.
    fn take_woken(&self) -> Vec<Arc<WaitingGroup<C>>> {
        std::mem::take(&mut *self.woken.lock()).into()
    }
}

#[test]
fn a_message_wakes_the_consumers_of_its_queue_and_tells_its_tags() {
    let (waiting, _seat) = waiting::<true>();
    for group in ["H", "G"] {
        assert!(waiting.enter(fake(group, "one")).is_ok());
    }
    waiting.arrived(&[message("T", 0, 7), message("U", 1, 7)]);
    assert!(waiting.take_woken().is_empty());
    waiting.arrived(&[message("T", 1, 7), message("T", 1, 7), message("T", 1, 8)]);
    let woken = waiting.take_woken();
    assert_eq!(woken.len(), 2, "each group once");
    let wants = |code| {
        move |_: &Fake<true>, new: &NewMessages| match new {
            NewMessages::Tagged(codes) => codes.contains(&code),
            _ => false,
        }
    };
    assert!(woken[0].take(wants(9)).is_empty());
    assert_eq!(woken[1].take(wants(8)).len(), 1);
    // A consumer that was not served waits on, and is woken again.
    waiting.arrived(&[message("T", 1, 9)]);
    let woken = waiting.take_woken();
    assert_eq!(woken.len(), 1);
    assert_eq!(woken[0].take(wants(9)).len(), 1);
}

#[test]
fn the_groups_of_one_queue_are_shared_among_tasks() {
    use futures_util::FutureExt;

    let (waiting, _seat) = waiting::<true>();
    for n in 0..2 * GROUPS_AT_ONCE + 1 {
        assert!(waiting.enter(fake(&format!("G{n}"), "one")).is_ok());
    }
    let mut tasks = [(); 4].map(|()| Box::pin(waiting.next_woken()));
    assert!(tasks.iter_mut().all(|task| task.now_or_never().is_none()));
    waiting.arrived(&[message("T", 1, 7), message("T", 0, 7), message("T", 1, 7)]);
    let shares = tasks
        .each_mut()
        .map(|task| task.now_or_never().map(|share| share.len()));
    assert_eq!(
        shares,
        [Some(GROUPS_AT_ONCE), Some(GROUPS_AT_ONCE), Some(1), None]
    );
}

#[test]
fn many_tags_concern_every_consumer() {
    let mut new = NewMessages::None;
    (0..MAX_CODES as i64).for_each(|code| new.add(Some(code)));
    assert!(matches!(&new, NewMessages::Tagged(codes) if codes.len() == MAX_CODES));
    new.add(Some(0));
    assert!(matches!(new, NewMessages::Tagged(_)));
    new.add(Some(-1));
    assert!(matches!(new, NewMessages::Any));
}

#[test]
fn rounds_keep_the_order_and_follow_one_another() {
    let (waiting, _seat) = waiting::<false>();
    let enter = |name| waiting.enter(fake("G", name)).ok();
    let group = enter("a").unwrap();
    enter("b").unwrap();
    let round = group.begin_round();
    assert_eq!(names(&round), ["a", "b"]);
    enter("c").unwrap();
    assert!(group.begin_round().is_empty(), "one at a time");
    waiting.arrived(&[message("T", 5, 0)]);
    assert!(waiting.take_woken().is_empty(), "the round's end tells");
    assert!(group.end_round(round, None));
    assert!(enter("d").is_none(), "three of a group at most");
    let round = group.begin_round();
    assert_eq!(names(&round), ["a", "b", "c"]);
    assert!(!group.end_round(round, Some(5)));
    let (_, due) = waiting.sweep(|_| false, |at| at == Some(5));
    assert_eq!(due.len(), 1);
}

#[test]
fn an_empty_group_is_forgotten_and_a_new_one_hears_of_all_topics() {
    let (waiting, _seat) = waiting::<false>();
    let retry = [message("retry of G", 0, 0)];
    let gone = Fake {
        is_gone: true,
        ..fake("G", "gone")
    };
    assert!(waiting.enter(gone).is_ok());
    assert_eq!(waiting.count("G", &ByteStr::from("T")), 1);
    assert!(waiting.sweep(|_| true, |_| true).0.is_empty());
    assert!(waiting.shards.iter().all(|shard| shard.lock().is_empty()));
    assert!(waiting.enter(fake("G", "new")).is_ok());
    waiting.arrived(&retry);
    assert_eq!(waiting.take_woken().len(), 1);
    let (over, _) = waiting.sweep(|_| true, |_| true);
    assert_eq!(names(&over), ["new"]);
}

#[test]
fn ticks_between_sweeps_end_waits_on_time_and_skip_distant_ones() {
    let ((waiting, _seat), now) = (waiting::<false>(), Instant::now());
    let enter = |group, name, wait| {
        let until = now + wait;
        waiting
            .enter(Fake {
                until,
                ..fake(group, name)
            })
            .ok()
            .unwrap()
    };
    let tick = |after| names(&waiting.sweep_due_soon(now + after, |_| false).0);
    let distant = enter("G", "distant", MAX_SWEEP_PAUSE * 3600);
    enter("H", "near", TICK * 2);
    waiting.sweep(|_| false, |_| false);
    assert!(tick(TICK).is_empty());
    assert_eq!(tick(TICK * 2), ["near"]);
    assert!(waiting.due_soon.lock().is_empty());

    enter("G", "joins", TICK * 3);
    enter("I", "new", TICK * 3);
    assert_eq!(tick(TICK * 3), ["joins", "new"]);

    distant.end_round(distant.begin_round(), Some(5));
    assert!(tick(TICK * 4).is_empty());
    assert_eq!(waiting.sweep_due_soon(now, |at| at == Some(5)).1.len(), 1);
}
