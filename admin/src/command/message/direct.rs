//! Lets one consumer consume a message now: `-g GROUP -d CLIENT` of `queryMsgById` and `queryMsgByUniqueKey`.

use raftmq_client::Admin;
use raftmq_remoting::header::ConsumeMessageDirectlyResultRequestHeader;

use super::find::Found;
use crate::java_text::{self, or_null};
use crate::output;

#[derive(clap::Args)]
pub struct Consumer {
    /// Makes a consumer of this group consume the message now, instead of showing it
    #[arg(
        short = 'g',
        long = "consumerGroup",
        value_name = "GROUP",
        requires = "client"
    )]
    group: Option<String>,
    /// Client id of that consumer, as consumerConnection shows it
    #[arg(
        short = 'd',
        long = "clientId",
        value_name = "CLIENT",
        requires = "group"
    )]
    client: Option<String>,
}

impl Consumer {
    /// Whether the command names one; then it has consumed the message.
    ///
    /// # Errors
    /// It is not connected, or does not answer.
    pub async fn consume(&self, admin: &Admin, found: &Found) -> anyhow::Result<bool> {
        let (Some(group), Some(client)) = (&self.group, &self.client) else {
            return Ok(false);
        };
        let header = ConsumeMessageDirectlyResultRequestHeader {
            consumer_group: group.clone(),
            client_id: Some(client.clone()),
            msg_id: Some(found.message.offset_msg_id.clone()),
            topic: Some(found.message.topic.clone()),
            ..Default::default()
        };
        let result = admin.consume_directly_at(&found.addr, &header).await?;
        output::print(&format!(
            "ConsumeMessageDirectlyResult [order={}, autoCommit={}, consumeResult={}, remark={}, spentTimeMills={}]\n",
            result.order,
            result.auto_commit,
            java_text::fields(&result.consume_result),
            output::inline(or_null(result.remark.as_deref())),
            result.spent_time_mills
        ))?;
        Ok(true)
    }
}
