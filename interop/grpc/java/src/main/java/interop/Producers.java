package interop;

import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import org.apache.rocketmq.client.apis.ClientConfiguration;
import org.apache.rocketmq.client.apis.ClientServiceProvider;
import org.apache.rocketmq.client.apis.producer.Producer;

/** Producers COUNT ENDPOINTS: independent clients that send twice a second, and print the time of each acknowledgement. */
public final class Producers {
    private Producers() {}

    public static void main(String[] args) throws Exception {
        ClientServiceProvider provider = ClientServiceProvider.loadService();
        ClientConfiguration config = ClientConfiguration.newBuilder().setEndpoints(args[1]).build();
        for (int nth = 0; nth < Integer.parseInt(args[0]); nth++) {
            String name = String.valueOf(nth);
            Producer producer = provider.newProducerBuilder().setClientConfiguration(config).setTopics("load").build();
            Executors.newSingleThreadScheduledExecutor().scheduleWithFixedDelay(() -> {
                try {
                    producer.send(provider.newMessageBuilder().setTopic("load").setBody(new byte[1]).build());
                    System.out.println("SENT " + name + " " + System.currentTimeMillis());
                } catch (Exception e) {
                    System.out.println("FAILED " + name);
                }
            }, 0, 500, TimeUnit.MILLISECONDS);
            Thread.sleep(3000);
        }
    }
}
