package examples;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.exception.MQClientException;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.RequestCallback;
import org.apache.rocketmq.client.producer.selector.SelectMessageQueueByRandom;
import org.apache.rocketmq.client.utils.MessageUtil;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageExt;

/** A question as a message, and a reply to whoever asked: neither needs the other's address. */
public final class RequestReply {
    private static final String TOPIC = "java-request-reply";
    private static final int QUESTIONS = 5;
    private static final long TIMEOUT_MS = 10_000;

    public static void main(String[] args) throws Exception {
        DefaultMQProducer replying =
            Example.configured(new DefaultMQProducer("java-request-reply-server", Example.USER));
        DefaultMQPushConsumer consumer =
            Example.configured(new DefaultMQPushConsumer("java-request-reply-consumer", Example.USER));
        DefaultMQProducer asking = Example.configured(new DefaultMQProducer("java-request-reply-client", Example.USER));
        try {
            // The first message makes the topic.
            replying.start();
            Example.retried(() -> replying.send(Example.message(TOPIC, "first")));
            consumer.subscribe(TOPIC, "question");
            consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
                for (MessageExt question : messages) {
                    byte[] answer = Example.text(question).toUpperCase().getBytes();
                    try {
                        replying.send(MessageUtil.createReplyMessage(question, answer));
                    } catch (Exception e) {
                        // Who asked may be gone. Who still waits asks again.
                        System.err.println("no reply to " + Example.text(question) + ": " + e.getMessage());
                    }
                }
                return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
            });
            consumer.start();

            asking.start();
            for (int i = 1; i <= QUESTIONS; i++) {
                String text = "how are you, " + i + "?";
                String reply = Example.retried(() -> ask(asking, text));
                Example.check(reply.equals(text.toUpperCase()), "a wrong reply: " + reply);
            }
            System.out.println("received: a reply to each of " + QUESTIONS + " questions");
        } finally {
            asking.shutdown();
            consumer.shutdown();
            replying.shutdown();
        }
    }

    /** Uses the request() with a selector and a callback: the others of 5.3.3 do not wait for the reply. */
    private static String ask(DefaultMQProducer producer, String text) throws Exception {
        Message question = Example.message(TOPIC, text);
        question.setTags("question");
        CompletableFuture<Message> reply = new CompletableFuture<>();
        producer.request(question, new SelectMessageQueueByRandom(), null, new RequestCallback() {
            @Override
            public void onSuccess(Message message) {
                reply.complete(message);
            }

            @Override
            public void onException(Throwable e) {
                reply.completeExceptionally(e);
            }
        }, TIMEOUT_MS);
        try {
            return Example.text(reply.get());
        } catch (ExecutionException e) {
            throw new MQClientException("no reply to " + text, e.getCause());
        }
    }
}
