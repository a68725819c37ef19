//! Lets the users of a cluster make changes. A name server stores no users, so a registered broker authorizes each request.
//! Any replica can do that, so no leader is needed.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::select_ok;
use raftmq_remoting::header::extra;
use raftmq_remoting::{
    RemotingClient, RemotingCommand, Request, frame, request_code, response_code,
};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout_at};

use super::stale_changes::CHANGES;
use super::{NamesrvHandler, Refused, refusal};

const MAX_WAITING: usize = 64;
const MAX_REQUEST_BYTES: usize = 1 << 20;
/// The tools wait 3 s or longer, and a change must not happen after its caller has given up.
const TIMEOUT: Duration = Duration::from_millis(2500);
/// After this pause the next broker is queried, too.
const NEXT_BROKER: Duration = Duration::from_millis(150);
const MAX_BROKERS: usize = 12;
const NO_BROKER: &str = "nothing was changed: no broker can verify the user. None responds, or they reject the user of \
    innerClientAuthenticationCredentials. The file tools.yml in a host's security directory has a user that needs no broker";

/// The cluster whose users may change a name server.
pub struct ClusterUsers {
    pub cluster: String,
    /// It signs as the user of `innerClientAuthenticationCredentials`.
    pub client: RemotingClient,
}

/// Requests that wait for their authorization, with their deadlines.
pub(super) type UserChanges = mpsc::Sender<(Request, Instant)>;

impl NamesrvHandler {
    /// Enables changes by users. The future serves them in their order.
    pub(crate) fn serve_users(self: Arc<Self>, users: ClusterUsers) -> impl Future<Output = ()> {
        let (queue, mut waiting) = mpsc::channel(MAX_WAITING);
        self.user_changes.get_or_init(|| queue);
        async move {
            while let Some((request, deadline)) = waiting.recv().await {
                let verdict = timeout_at(deadline, self.authorize(&users, &request)).await;
                match verdict.ok().flatten().filter(|_| Instant::now() < deadline) {
                    Some(Ok(())) => self.serve(request),
                    Some(Err(denied)) => request.reply(refusal(denied)),
                    None => request.reply(refusal(Refused::new(
                        response_code::SERVICE_NOT_AVAILABLE,
                        NO_BROKER,
                    ))),
                }
            }
        }
    }

    /// Handles a change that the brokers' own user has not signed.
    pub(super) fn queue_or_refuse(&self, request: Request, refused: Refused) {
        let cmd = &request.cmd;
        let is_eligible =
            CHANGES.contains(&cmd.code) && cmd.ext.bytes() + cmd.body.len() <= MAX_REQUEST_BYTES;
        let refused = match self.user_changes.get().filter(|_| is_eligible) {
            None => refused,
            Some(_)
                if !cmd.ext.contains(extra::ACCESS_KEY)
                    && request.channel.certified().is_none() =>
            {
                Refused::new(response_code::NO_PERMISSION, "username cannot be null.")
            }
            Some(queue) => match queue.try_reserve() {
                Ok(place) => {
                    return match self.refuse_stale(cmd) {
                        Some(response) => request.reply(response),
                        None => place.send((request, Instant::now() + TIMEOUT)),
                    };
                }
                Err(_) => Refused::new(
                    response_code::SYSTEM_BUSY,
                    "too many changes wait: try again later",
                ),
            },
        };
        request.reply(refusal(refused));
    }

    /// Returns the first verdict of a broker. Masters are queried first, because they have the newest users.
    async fn authorize(
        &self,
        users: &ClusterUsers,
        request: &Request,
    ) -> Option<Result<(), Refused>> {
        let mut body = Vec::new();
        frame::encode(&request.cmd, &mut body).ok()?;
        let mut query =
            RemotingCommand::request(request_code::AUTHORIZE_NAMESRV_CHANGE).with_body(body);
        query.ext.set_display(
            extra::CLIENT_IP,
            request.channel.remote().ip().to_canonical(),
        );
        if let Some(name) = request.channel.certified() {
            query.ext.set(extra::CLIENT_COMMON_NAME, name);
        }
        let sets = self.routes.cluster_info().broker_addr_table.into_values();
        let mut brokers = Vec::from_iter(
            sets.filter(|set| set.cluster == users.cluster)
                .flat_map(|set| set.broker_addrs),
        );
        if brokers.is_empty() {
            return None;
        }
        brokers.sort_unstable();
        let query = &query;
        let attempts = (0..)
            .zip(brokers)
            .take(MAX_BROKERS)
            .map(|(nth, (_, addr))| {
                Box::pin(async move {
                    sleep(NEXT_BROKER * nth).await;
                    let response = users
                        .client
                        .invoke(&addr, query.clone(), TIMEOUT)
                        .await
                        .map_err(drop)?;
                    match response.ext.get(extra::IS_ALLOWED).ok_or(())? {
                        "true" => Ok::<_, ()>(Ok(())),
                        _ => Ok(Err(Refused::new(
                            response_code::NO_PERMISSION,
                            response.remark.unwrap_or_default(),
                        ))),
                    }
                })
            });
        Some(select_ok(attempts).await.ok()?.0)
    }
}
