//! Implements the generated service. Each call has its code in the file of its family.

use std::sync::Arc;

use raftmq_proto::rocketmq::messaging_service_server::MessagingService;
use raftmq_proto::rocketmq::*;
use tonic::{Request, Response, Status as Failed, Streaming};

use super::caller::Answers;
use super::{GrpcDoor, ack, cluster_receive, fan_out};

/// See the module's text.
pub struct Service(pub Arc<GrpcDoor>);

type Answer<T> = Result<Response<T>, Failed>;

#[tonic::async_trait]
impl MessagingService for Service {
    async fn query_route(&self, call: Request<QueryRouteRequest>) -> Answer<QueryRouteResponse> {
        self.0.answer_here(call).await
    }

    async fn query_assignment(
        &self,
        call: Request<QueryAssignmentRequest>,
    ) -> Answer<QueryAssignmentResponse> {
        self.0.answer_here(call).await
    }

    async fn heartbeat(&self, call: Request<HeartbeatRequest>) -> Answer<HeartbeatResponse> {
        self.0.dispatch_to_all(call).await
    }

    async fn send_message(&self, call: Request<SendMessageRequest>) -> Answer<SendMessageResponse> {
        self.0.dispatch_send(call).await
    }

    type ReceiveMessageStream = Answers<ReceiveMessageResponse>;

    async fn receive_message(
        &self,
        call: Request<ReceiveMessageRequest>,
    ) -> Answer<Self::ReceiveMessageStream> {
        cluster_receive::serve(&self.0, call).await
    }

    async fn ack_message(&self, call: Request<AckMessageRequest>) -> Answer<AckMessageResponse> {
        ack::of_all_sets(&self.0, call).await
    }

    async fn forward_message_to_dead_letter_queue(
        &self,
        call: Request<ForwardMessageToDeadLetterQueueRequest>,
    ) -> Answer<ForwardMessageToDeadLetterQueueResponse> {
        self.0.dispatch(call).await
    }

    async fn end_transaction(
        &self,
        call: Request<EndTransactionRequest>,
    ) -> Answer<EndTransactionResponse> {
        self.0.dispatch(call).await
    }

    type TelemetryStream = Answers<TelemetryCommand>;

    async fn telemetry(
        &self,
        call: Request<Streaming<TelemetryCommand>>,
    ) -> Answer<Self::TelemetryStream> {
        Ok(fan_out::open(&self.0, call))
    }

    async fn notify_client_termination(
        &self,
        call: Request<NotifyClientTerminationRequest>,
    ) -> Answer<NotifyClientTerminationResponse> {
        self.0.dispatch_to_all(call).await
    }

    async fn change_invisible_duration(
        &self,
        call: Request<ChangeInvisibleDurationRequest>,
    ) -> Answer<ChangeInvisibleDurationResponse> {
        self.0.dispatch(call).await
    }

    async fn recall_message(
        &self,
        call: Request<RecallMessageRequest>,
    ) -> Answer<RecallMessageResponse> {
        self.0.dispatch(call).await
    }

    type PullMessageStream = Answers<PullMessageResponse>;

    async fn pull_message(
        &self,
        call: Request<PullMessageRequest>,
    ) -> Answer<Self::PullMessageStream> {
        self.0.dispatch_listed(call).await
    }

    async fn update_offset(
        &self,
        call: Request<UpdateOffsetRequest>,
    ) -> Answer<UpdateOffsetResponse> {
        self.0.dispatch(call).await
    }

    async fn get_offset(&self, call: Request<GetOffsetRequest>) -> Answer<GetOffsetResponse> {
        self.0.dispatch(call).await
    }

    async fn query_offset(&self, call: Request<QueryOffsetRequest>) -> Answer<QueryOffsetResponse> {
        self.0.dispatch(call).await
    }

    async fn sync_lite_subscription(
        &self,
        call: Request<SyncLiteSubscriptionRequest>,
    ) -> Answer<SyncLiteSubscriptionResponse> {
        self.0.dispatch(call).await
    }
}
