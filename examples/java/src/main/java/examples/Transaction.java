package examples;

import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.producer.LocalTransactionState;
import org.apache.rocketmq.client.producer.TransactionListener;
import org.apache.rocketmq.client.producer.TransactionMQProducer;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageExt;

/** A message that is delivered only if a transaction of the application succeeds, for example one of its database. */
public final class Transaction {
    private static final String TOPIC = "java-transaction";

    public static void main(String[] args) throws Exception {
        TransactionMQProducer producer =
            Example.configured(new TransactionMQProducer("java-transaction-producer", Example.USER));
        DefaultMQPushConsumer consumer =
            Example.configured(new DefaultMQPushConsumer("java-transaction-consumer", Example.USER));
        try {
            producer.setTransactionListener(new Payments());
            producer.start();
            Message paid = Example.message(TOPIC, "paid " + Example.RUN);
            Message refused = Example.message(TOPIC, "refused " + Example.RUN);
            Message slow = Example.message(TOPIC, "slow " + Example.RUN);
            for (Message message : List.of(paid, refused, slow)) {
                var result = Example.retried(() -> producer.sendMessageInTransaction(message, null));
                System.out.println(Example.text(message) + ": " + result.getLocalTransactionState());
            }

            Set<String> received = ConcurrentHashMap.newKeySet();
            Example.collect(consumer, TOPIC, received);
            Example.await(List.of(Example.text(paid)), received);
            System.out.println("received: what was committed");
            // The broker asks 6 s after the send (transactionTimeOut), when it next looks: every 30 s
            // (transactionCheckInterval).
            Example.await(List.of(Example.text(slow)), received);
            System.out.println("received: what was committed when the broker asked");
            Example.check(!received.contains(Example.text(refused)), "a message came that was rolled back");
        } finally {
            consumer.shutdown();
            producer.shutdown();
        }
    }

    /** Stands for the application's own transactions. */
    private static final class Payments implements TransactionListener {
        /** The place to do the work: the broker has the message and shows it to nobody yet. */
        @Override
        public LocalTransactionState executeLocalTransaction(Message message, Object argument) {
            String text = Example.text(message);
            if (text.startsWith("slow")) {
                return LocalTransactionState.UNKNOW;
            }
            boolean paid = text.startsWith("paid");
            return paid ? LocalTransactionState.COMMIT_MESSAGE : LocalTransactionState.ROLLBACK_MESSAGE;
        }

        /** The broker asks when it was not told the end. It may ask any producer of the group: look into the database. */
        @Override
        public LocalTransactionState checkLocalTransaction(MessageExt message) {
            return LocalTransactionState.COMMIT_MESSAGE;
        }
    }
}
