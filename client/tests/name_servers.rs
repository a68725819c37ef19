//! A name server that is not ready, or whose route is stale, is passed over.

mod support;

use std::sync::Arc;

use raftmq_client::{Admin, ClientError};
use raftmq_remoting::codes::NAME_SERVER_NOT_READY;
use raftmq_remoting::header::extra;
use raftmq_remoting::{Handler, RemotingCommand, Request, response_code};
use support::{Cluster, serve};

struct NotReady;

impl Handler for NotReady {
    fn handle(&self, request: Request) {
        let refusal = RemotingCommand::response(response_code::SYSTEM_ERROR);
        request.reply(refusal.with_remark(NAME_SERVER_NOT_READY));
    }
}

#[tokio::test]
async fn the_next_name_server_is_asked() {
    let cluster = Cluster::start(2).await;
    cluster.topic("T", 4);
    let starting = serve(Arc::new(NotReady)).await;
    let (starting, ready) = (starting.addr, cluster.names_addr());
    for list in [format!("{starting};{ready}"), format!("{ready};{starting}")] {
        let admin = || Admin::new(list.clone()).unwrap();
        let info = admin().cluster_info().await.unwrap();
        assert_eq!(info.broker_addr_table.len(), 2);
        assert_eq!(admin().topic_list().await.unwrap(), ["T"]);
        assert_eq!(admin().queues("T").await.unwrap().len(), 8);
        let unknown = admin().topic_route("Other").await;
        assert!(
            matches!(unknown, Err(ClientError::NoRoute { .. })),
            "{unknown:?}"
        );
    }
    let alone = Admin::new(starting.to_string()).unwrap();
    let refused = alone.topic_route("T").await.unwrap_err().to_string();
    assert!(refused.contains(NAME_SERVER_NOT_READY), "{refused}");
}

/// Responds with an empty route, which it calls stale.
struct Stale;

impl Handler for Stale {
    fn handle(&self, request: Request) {
        let response = RemotingCommand::response(response_code::SUCCESS)
            .with_ext(extra::STALE_SET, "broker-a")
            .with_body(r#"{"brokerDatas":[],"queueDatas":[]}"#);
        request.reply(response);
    }
}

#[tokio::test]
async fn a_stale_route_is_used_only_if_no_name_server_has_a_better_one() {
    let cluster = Cluster::start(2).await;
    cluster.topic("T", 4);
    let stale = serve(Arc::new(Stale)).await;
    for (other, sets) in [(cluster.names_addr(), 2), ("127.0.0.1:1".to_owned(), 0)] {
        let admin = Admin::new(format!("{};{other}", stale.addr)).unwrap();
        let route = admin.topic_route("T").await.unwrap();
        assert_eq!(route.broker_datas.len(), sets);
    }
}
