import java.io.IOException;
import java.util.ArrayList;
import java.util.List;
import java.util.function.Consumer;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.SendCallback;
import org.apache.rocketmq.client.producer.SendResult;
import org.apache.rocketmq.client.producer.SendStatus;
import org.apache.rocketmq.common.message.Message;

/** RocketMQ's own remoting client. mqcompare creates the topic. */
public final class RocketDriver extends Driver {
    private DefaultMQProducer producer;
    private String topic;

    public static void main(String[] args) {
        new RocketDriver().serve();
    }

    @Override
    void open(String addresses, String name, int batch) throws Exception {
        topic = name;
        producer = new DefaultMQProducer("compare");
        producer.setNamesrvAddr(addresses);
        // The other clients do not compress either.
        producer.setCompressMsgBodyOverHowmuch(Integer.MAX_VALUE);
        producer.start();
        sendAndWait(new byte[1]);
    }

    @Override
    void close() {
        producer.shutdown();
    }

    @Override
    int messagesPerCall(int batch) {
        return batch;
    }

    @Override
    void send(byte[] body, int messages, Consumer<Throwable> done) throws Exception {
        SendCallback callback = new SendCallback() {
            @Override
            public void onSuccess(SendResult result) {
                done.accept(errorOf(result));
            }

            @Override
            public void onException(Throwable error) {
                done.accept(error);
            }
        };
        if (messages == 1) {
            producer.send(new Message(topic, body), callback);
            return;
        }
        List<Message> batch = new ArrayList<>(messages);
        for (int i = 0; i < messages; i++) batch.add(new Message(topic, body));
        producer.send(batch, callback);
    }

    @Override
    void sendAndWait(byte[] body) throws Exception {
        IOException error = errorOf(producer.send(new Message(topic, body)));
        if (error != null) throw error;
    }

    private static IOException errorOf(SendResult result) {
        return result.getSendStatus() == SendStatus.SEND_OK ? null : new IOException(result.toString());
    }
}
