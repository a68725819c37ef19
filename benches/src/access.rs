//! The user and the TLS settings of a load tool, which are those of `mqadmin`, and what to set when a server refuses them.

use std::time::Duration;

use raftmq_client::refusal::tls_refusal;
use raftmq_client::{Admin, ClientConfig, ClientError};
use raftmq_proto::rocketmq::Code;
use raftmq_remoting::{ClientOptions, RemotingCommand, request_code, response_code};
use raftmq_testbed::access::ClientAccess;
use raftmq_testbed::load::grpc::GrpcClient;
use tokio::time::timeout;

/// Limit of each request that looks for the reason of a failure.
const PATIENCE: Duration = Duration::from_secs(5);
const SET_USER: &str = "set RAFTMQ_CREDENTIALS to a file with a valid accessKey and secretKey";

/// For the end of `--help`.
pub const HELP: &str = "Users and TLS work as in mqadmin: RAFTMQ_CREDENTIALS (else $ROCKETMQ_HOME/conf/tools.yml), RAFTMQ_TLS, \
    RAFTMQ_TLS_CERTIFICATE and RAFTMQ_TLS_KEY.";

/// Reads the environment.
///
/// # Errors
/// A file that it names cannot be used.
pub fn of_tool() -> Result<ClientAccess, ClientError> {
    let mut access = ClientAccess::default();
    access.user = ClientConfig::tool_user()?;
    access.tls = ClientConfig::of_tool("")?.tls;
    Ok(access)
}

/// Why the name servers or a master refuse this client. None: they do not, or they are down.
pub async fn cluster_refusal(access: &ClientAccess, name_servers: &str) -> Option<String> {
    let admin = Admin::with_config(access.config(name_servers)).ok()?;
    let addrs = match admin.cluster_info().await {
        Ok(info) => {
            let sets = info.broker_addr_table.into_values();
            sets.filter_map(|mut set| set.broker_addrs.remove(&0))
                .collect()
        }
        Err(_) => admin.name_servers().to_vec(),
    };
    let refusals = addrs.iter().map(|addr| remoting_refusal(access, addr));
    futures_util::future::join_all(refusals)
        .await
        .into_iter()
        .flatten()
        .next()
}

/// As [`cluster_refusal`], for one server.
pub async fn remoting_refusal(access: &ClientAccess, addr: &str) -> Option<String> {
    let client = access.remoting(ClientOptions::default(), None);
    // It needs a user but no permission, and changes nothing without a group.
    let request =
        RemotingCommand::request(request_code::UNREGISTER_CLIENT).with_ext("clientID", "mqbench");
    let response = timeout(PATIENCE, client.invoke(addr, request, PATIENCE * 2)).await;
    client.close();
    match response.ok()? {
        Ok(response) if response.code == response_code::NO_PERMISSION => {
            Some(user_refusal(addr, &response.remark.unwrap_or_default()))
        }
        Ok(_) => None,
        Err(_) => tls_refusal(access.tls.as_ref(), addr).await,
    }
}

/// As [`remoting_refusal`], over gRPC.
pub async fn grpc_refusal(access: &ClientAccess, addr: &str) -> Option<String> {
    let client = GrpcClient::with_access(addr, "mqgrpc", PATIENCE * 2, access).ok()?;
    let failure = timeout(PATIENCE, client.producer_heartbeat())
        .await
        .ok()?
        .err()?;
    match failure.code {
        Some(Code::Unauthorized) => Some(user_refusal(addr, &failure.why)),
        Some(_) => None,
        None => tls_refusal(access.tls.as_ref(), addr).await,
    }
}

fn user_refusal(addr: &str, remark: &str) -> String {
    format!(
        "{addr} refuses the user ({}): {SET_USER}",
        remark.escape_debug()
    )
}
