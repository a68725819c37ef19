//! Settings that people bring from RocketMQ, and that mean something else here.

use std::net::TcpListener;

use raftmq_broker::node::NodeSettings;
use raftmq_remoting::codes::{request, response};
use tempfile::TempDir;

use crate::free_port::free_port;
use crate::harness::{ResponseExt, Send, TestBroker};

fn read(dir: &TempDir, text: &str) -> Result<NodeSettings, String> {
    let file = dir.path().join("broker.conf");
    let store = dir.path().join("store");
    std::fs::write(
        &file,
        format!("storePathRootDir={}\n{text}", store.display()),
    )
    .unwrap();
    let read = NodeSettings::read(&[], &[file], &[]);
    read.map(|(settings, _)| settings)
        .map_err(|e| e.to_string())
}

#[test]
fn a_bad_value_is_named_with_file_and_line() {
    let dir = TempDir::new().unwrap();
    for text in [
        "#\nflushDiskType=SOMETIMES",
        "#\nbrokerIP1=10.0.0.1:10911",
        "#\ndLegerPeers=nobody",
        "brokerNames=a;b\nb.fileReservedTime=-1",
        "brokerNames=a;b\nelectionTimeoutMaxMs=100",
    ] {
        let refused = read(&dir, text).unwrap_err();
        assert_eq!(refused.matches("broker.conf:3: ").count(), 1, "{refused}");
    }
}

#[test]
fn ha_listen_port_is_the_peer_port_where_nothing_else_decides() {
    let dir = TempDir::new().unwrap();
    let (ha, busy) = (free_port(), TcpListener::bind("127.0.0.1:0").unwrap());
    let busy_port = busy.local_addr().unwrap().port();
    for (text, expected) in [
        (String::new(), ha),
        ("brokerNames=a;b".to_owned(), ha),
        ("peerListenPort=7".to_owned(), 7),
        ("raftPeers=n0-h:8".to_owned(), 8),
        ("brokerNames=a;b\na.raftPeers=n0-h:912".to_owned(), 912),
        ("haListenPort=10912".to_owned(), 912),
        ("haListenPort=909".to_owned(), 912),
        (format!("haListenPort={busy_port}"), 912),
    ] {
        let settings = read(&dir, &format!("listenPort=911\nhaListenPort={ha}\n{text}"));
        for set in settings.unwrap().sets {
            assert_eq!(set.config.peer_listen_port().unwrap(), expected, "{text}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_keeps_the_peer_port_that_it_had_without_ha_listen_port() {
    let mut broker = TestBroker::start().await;
    let addr = broker.service().set().replica.peer_addr();
    let had: u16 = addr.rsplit(':').next().unwrap().parse().unwrap();
    broker.stop().await;
    let (store, dir) = (broker.store_dir(), TempDir::new().unwrap());
    let name = raftmq_raft::rescue::Identity::read(&raftmq_store::vfs::ReadOnlyFs, &store);
    let text = format!(
        "brokerName={}\nstorePathRootDir={}\nlistenPort={}\nhaListenPort={}",
        name.unwrap().unwrap().set,
        store.display(),
        had - 1,
        free_port()
    );
    let settings = read(&dir, &text).unwrap();
    assert_eq!(settings.sets[0].config.peer_listen_port().unwrap(), had);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_send_to_a_light_queue_is_refused_with_enable_lmq() {
    let light = [("INNER_MULTI_DISPATCH", "%LMQ%lamp%7%")];
    let light = || Send::to("T").properties(&light).command();
    let mut broker = TestBroker::start_with(|config| config.light_queues = true).await;
    let answer = broker.invoke(light()).await;
    answer.assert_code(response::MESSAGE_ILLEGAL);
    answer.assert_remark_has("no light message queues");
    broker.send("T", "usual").await.assert_ok();
    assert_eq!(broker.bodies("T", 0, 1).await, ["usual"]);
    broker.stop().await;

    let mut broker = TestBroker::start().await;
    broker.invoke_ok(light()).await;
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_published_address_is_taken_whole_and_lasts_until_the_next_start() {
    use raftmq_broker_core::set::settings::registered_addr;
    let mut broker = TestBroker::start().await;
    let own = broker.addr();
    for (body, code, registered) in [
        (
            "brokerIP1=mq\nlistenPort=70000",
            response::INVALID_PARAMETER,
            &*own,
        ),
        (
            "brokerIP1=mq\nackQuorum=most",
            response::INVALID_PARAMETER,
            &own,
        ),
        (
            "brokerIP1=mq\nlistenPort=32768\nbrokerPermission=6",
            response::SUCCESS,
            "mq:32768",
        ),
        ("brokerIP1=::1", response::SUCCESS, "[::1]:32768"),
        ("brokerIP1=\nlistenPort=", response::SUCCESS, &own),
        ("listenPort=32769", response::SUCCESS, "127.0.0.1:32769"),
    ] {
        let answer = broker.ask_with(request::UPDATE_BROKER_CONFIG, &[], body);
        assert_eq!(answer.await.code, code, "{body}");
        assert_eq!(
            registered_addr(broker.service().set()),
            registered,
            "{body}"
        );
    }
    broker.restart().await;
    assert_eq!(registered_addr(broker.service().set()), broker.addr());
    broker.stop().await;
}
