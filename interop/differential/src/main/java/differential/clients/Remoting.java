package differential.clients;

import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import org.apache.rocketmq.client.consumer.PopCallback;
import org.apache.rocketmq.client.consumer.PopResult;
import org.apache.rocketmq.client.impl.MQClientAPIImpl;
import org.apache.rocketmq.common.message.MessageConst;
import org.apache.rocketmq.common.message.MessageDecoder;
import org.apache.rocketmq.common.message.MessageExt;
import org.apache.rocketmq.remoting.protocol.RemotingCommand;
import org.apache.rocketmq.remoting.protocol.RequestCode;
import org.apache.rocketmq.remoting.protocol.header.ExtraInfoUtil;
import org.apache.rocketmq.remoting.protocol.header.PopMessageRequestHeader;

/** Single requests through the client's remoting layer. Header fields are written "name=value", and the last of a name counts. */
public final class Remoting {
    /** Longer than any scenario, so that a popped message comes again only when the scenario says so. */
    public static final int INVISIBLE_MS = 300_000;

    public record Response(int code, String remark, Map<String, String> header, byte[] body) {
        public List<MessageExt> messages() {
            return body == null ? List.of() : MessageDecoder.decodes(ByteBuffer.wrap(body));
        }

        /** For a body that holds messages or JSON, whose bytes vary. */
        public Response withoutBody() {
            return new Response(code, remark, header, body == null || body.length == 0 ? null : "(present)".getBytes(StandardCharsets.UTF_8));
        }
    }

    public final MQClientAPIImpl api;
    private final String master;

    Remoting(MQClientAPIImpl api, String master) {
        this.api = api;
        this.master = master;
    }

    public Response call(int code, String... fields) throws Exception {
        return call(code, null, List.of(), fields);
    }

    public Response call(int code, byte[] body, List<String> usual, String... changed) throws Exception {
        RemotingCommand request = RemotingCommand.createRequestCommand(code, null);
        List<String> fields = new ArrayList<>(usual);
        fields.addAll(List.of(changed));
        fields.stream().map(field -> field.split("=", 2)).forEach(pair -> request.addExtField(pair[0], pair[1]));
        request.setBody(body);
        RemotingCommand response = api.getRemotingClient().invokeSync(master, request, Wait.LIMIT_MS);
        return new Response(response.getCode(), response.getRemark(), Objects.requireNonNullElse(response.getExtFields(), Map.of()), response.getBody());
    }

    public Response send(String topic, byte[] body, String... changed) throws Exception {
        return call(RequestCode.SEND_MESSAGE, body, List.of("producerGroup=raw", "topic=" + topic, "defaultTopic=TBW102", "defaultTopicQueueNums=4",
            "queueId=0", "sysFlag=0", "bornTimestamp=" + System.currentTimeMillis(), "flag=0", "properties=", "reconsumeTimes=0"), changed);
    }

    public Response pull(String topic, String... changed) throws Exception {
        return call(RequestCode.PULL_MESSAGE, null, List.of("consumerGroup=TOOLS_CONSUMER", "topic=" + topic, "queueId=0", "queueOffset=0", "maxMsgNums=32",
            "sysFlag=4", "commitOffset=0", "suspendTimeoutMillis=0", "subscription=*", "subVersion=0", "expressionType=TAG"), changed);
    }

    /** Waits until the queue holds so many messages, and returns all that it holds. */
    public List<MessageExt> stored(String topic, int queue, int count) throws Exception {
        return Wait.atMost(() -> pull(topic, "queueId=" + queue).messages(), messages -> messages.size() >= count);
    }

    public Response rawPop(String topic, String group, String... changed) throws Exception {
        return call(RequestCode.POP_MESSAGE, null, List.of("consumerGroup=" + group, "topic=" + topic, "queueId=-1", "maxMsgNums=32", "initMode=0",
            "invisibleTime=" + INVISIBLE_MS, "pollTime=0", "bornTime=" + System.currentTimeMillis()), changed);
    }

    public static PopMessageRequestHeader popHeader(String topic, String group) {
        PopMessageRequestHeader header = new PopMessageRequestHeader();
        header.setTopic(topic);
        header.setConsumerGroup(group);
        header.setQueueId(-1);
        header.setMaxMsgNums(32);
        header.setInvisibleTime(INVISIBLE_MS);
        header.setExpType("TAG");
        header.setExp("*");
        return header;
    }

    /** Pops until there are messages. */
    public List<MessageExt> pop(PopMessageRequestHeader header) throws Exception {
        List<MessageExt> messages = Wait.atMost(() -> popOnce(header).getMsgFoundList(), found -> found != null);
        return messages == null ? List.of() : messages;
    }

    private PopResult popOnce(PopMessageRequestHeader header) throws Exception {
        CompletableFuture<PopResult> result = new CompletableFuture<>();
        header.setBornTime(System.currentTimeMillis());
        api.popMessageAsync(Cluster.SET, master, header, Wait.LIMIT_MS, new PopCallback() {
            @Override
            public void onSuccess(PopResult popped) {
                result.complete(popped);
            }

            @Override
            public void onException(Throwable e) {
                result.completeExceptionally(e);
            }
        });
        return result.get();
    }

    public Response ack(String group, MessageExt message, String... changed) throws Exception {
        return call(RequestCode.ACK_MESSAGE, null, receipt(group, message), changed);
    }

    /** Makes a popped message come again in a second. */
    public Response release(String group, MessageExt message) throws Exception {
        return call(RequestCode.CHANGE_MESSAGE_INVISIBLETIME, null, receipt(group, message), "invisibleTime=1000");
    }

    private static List<String> receipt(String group, MessageExt message) {
        String receipt = message.getProperty(MessageConst.PROPERTY_POP_CK);
        String[] parts = ExtraInfoUtil.split(receipt);
        return List.of("consumerGroup=" + group, "topic=" + ExtraInfoUtil.getRealTopic(parts, message.getTopic(), group),
            "queueId=" + ExtraInfoUtil.getQueueId(parts), "offset=" + ExtraInfoUtil.getQueueOffset(parts), "extraInfo=" + receipt);
    }

    public Response sendBack(String group, MessageExt message, String... changed) throws Exception {
        return call(RequestCode.CONSUMER_SEND_MSG_BACK, null, List.of("group=" + group, "offset=" + message.getCommitLogOffset(), "delayLevel=0",
            "originMsgId=" + message.getMsgId(), "originTopic=" + message.getTopic(), "maxReconsumeTimes=16"), changed);
    }

    public Response commit(String group, String topic, long offset) throws Exception {
        return call(RequestCode.UPDATE_CONSUMER_OFFSET, "consumerGroup=" + group, "topic=" + topic, "queueId=0", "commitOffset=" + offset);
    }
}
