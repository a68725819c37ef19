//! Topics that come to a set by a send, while the members of the sets differ, or after a set is gone.

use super::spread_topics::{places, until_stored};
use super::*;
use crate::admin::new_queues::offset;

#[tokio::test(flavor = "multi_thread")]
async fn a_group_gets_all_messages_of_a_set_where_a_send_creates_the_topic() {
    let process = Host::start(&["a", "b"], |_| {}).await;
    let (a, b) = (process.admin("a"), process.admin("b"));
    a.create_group("G").await;
    b.create_group("G").await;
    let mut client = Client::new(&process.addr("a"), "c").await;
    a.invoke_ok(Send::to("T")).await;
    let queue = queues(&mut client, "T").await.remove("a").unwrap();
    assert_eq!(receive(&mut client, &queue).await.1.len(), 1);

    b.invoke_ok(Send::to("T")).await;
    for queue in [0, 1] {
        assert_eq!(offset(&b, "G", queue).await, Some(0), "{queue}");
    }
    assert_eq!(offset(&b, "Other", 0).await, None);
    process.stop().await;
}

/// Processes with a FIFO topic in each set. A set has its name and the processes of its voters, first that of its leader.
async fn with_voters(layout: &'static [(&str, &[usize])], name_servers: &str) -> Vec<Host> {
    let ports = [(); 3].map(|()| free_port());
    let mut processes = Vec::new();
    for n in 0..ports.len() {
        let held = layout.iter().filter(|(_, voters)| voters.contains(&n));
        let held: Vec<_> = held.map(|(name, _)| *name).collect();
        let name_servers = name_servers.to_owned();
        let mut process = Host::new(&held, move |config| {
            let (_, voters) = layout.iter().find(|set| set.0 == config.name).unwrap();
            let peers = voters
                .iter()
                .map(|n| format!("n{n}-127.0.0.1:{}", ports[*n]));
            with_secret(config);
            config.namesrv_addr = name_servers.clone();
            config.raft_peers = peers.collect::<Vec<_>>().join(";");
            config.raft_self_id = format!("n{n}");
            config.preferred_leader = format!("n{}", voters[0]);
        });
        for name in held {
            process.open(name, Founding::FromPeers).await;
        }
        processes.push(process);
    }
    for (name, voters) in layout {
        let preferred = &processes[voters[0]];
        eventually("the preferred replica leads", async || {
            preferred.leads(name)
        })
        .await;
        for n in *voters {
            processes[*n].until_ready(name).await;
        }
    }
    for (name, voters) in layout {
        let admin = processes[voters[0]].admin(name);
        topic(&admin, "F", "FIFO").await.assert_ok();
    }
    processes
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_group_has_one_set_although_the_voters_differ() {
    let server = Names::start().await;
    let name_servers = server.addr();
    let layout: &[(&str, &[usize])] = &[("a", &[0, 1]), ("b", &[0, 2]), ("c", &[0])];
    let processes = with_voters(layout, &name_servers).await;
    let leaders = &processes[0];
    let expected = places(leaders, &leaders.addr("c")).await;
    for name in ["a", "b"] {
        assert_eq!(
            places(leaders, &leaders.addr(name)).await,
            expected,
            "{name}"
        );
    }
    for process in &processes {
        until_stored(process, r#"["a","b","c"]"#).await;
    }
    assert_eq!(places(leaders, &processes[1].addr("a")).await, expected);
    for process in processes {
        process.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_without_a_replica_of_a_set_learns_it_from_a_partner() {
    let layout: &[(&str, &[usize])] = &[("a", &[1, 0]), ("b", &[0, 1]), ("c", &[0])];
    let processes = with_voters(layout, "").await;
    for process in &processes {
        until_stored(process, r#"["a","b","c"]"#).await;
    }
    for process in processes {
        process.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_refusal_for_a_set_that_is_gone_names_a_fix_that_works() {
    let mut process = Host::start(&["a", "b", "c"], |_| {}).await;
    for name in ["a", "b", "c"] {
        topic(&process.admin(name), "F", "FIFO").await.assert_ok();
    }
    until_stored(&process, r#"["a","b","c"]"#).await;
    process.stop_one("c").await;
    let mut client = Client::new(&process.addr("a"), "c").await;
    let mut refusals = async || {
        let mut refusals = Vec::new();
        for n in 0..12 {
            let status = client.send(of_group(n)).await.status.unwrap();
            refusals.extend((status.code() != Code::Ok).then_some(status.message));
        }
        refusals
    };
    let refused = refusals().await;
    assert!(!refused.is_empty());
    for why in refused {
        assert!(why.contains("broker set c"), "{why}");
        assert!(why.contains("-t 'F' -a +message.type=NORMAL"), "{why}");
    }

    for message_type in ["NORMAL", "FIFO"] {
        for name in ["a", "b"] {
            topic(&process.admin(name), "F", message_type)
                .await
                .assert_ok();
        }
    }
    assert_eq!(refusals().await, Vec::<String>::new());
    process.stop().await;
}
