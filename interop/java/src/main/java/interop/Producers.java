package interop;

import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.common.message.Message;

/** Producers COUNT NAME_SERVERS POLL_MS: independent clients that send twice a second, and print the time of each acknowledgement. */
public final class Producers {
    private Producers() {}

    public static void main(String[] args) throws Exception {
        for (int nth = 0; nth < Integer.parseInt(args[0]); nth++) {
            String name = String.valueOf(nth);
            DefaultMQProducer producer = new DefaultMQProducer("producers");
            producer.setInstanceName(name);
            producer.setNamesrvAddr(args[1]);
            producer.setPollNameServerInterval(Integer.parseInt(args[2]));
            producer.start();
            Executors.newSingleThreadScheduledExecutor().scheduleWithFixedDelay(() -> {
                try {
                    producer.send(new Message("load", new byte[1]));
                    System.out.println("SENT " + name + " " + System.currentTimeMillis());
                } catch (Exception e) {
                    System.out.println("FAILED " + name);
                }
            }, 0, 500, TimeUnit.MILLISECONDS);
            Thread.sleep(3000);
        }
    }
}
