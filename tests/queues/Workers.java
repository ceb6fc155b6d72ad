// Members of a share group, one thread each. Usage: Workers BOOTSTRAP GROUP TOPIC COUNT MODE RECORDS_PER_POLL
//
// MODE is `work`, or `stuck`: it takes records once and keeps them.
// In mode `work` the value of a record says what to do with it: `release`, `reject`, `renew` (once), `late` (wait until
// the next delivery), or anything else to accept it.
// Prints `got PARTITION OFFSET DELIVERY_COUNT`, and `done PARTITION OFFSET` when the broker has confirmed an acceptance.

import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.common.serialization.StringDeserializer;

public class Workers {
    static final CountDownLatch deliveredAgain = new CountDownLatch(1);

    public static void main(String[] args) {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
        });
        Map<String, Object> settings = Map.of(
                "bootstrap.servers", args[0],
                "group.id", args[1],
                "max.poll.records", args[5],
                "share.acknowledgement.mode", "explicit",
                "share.acquire.mode", "record_limit",
                "max.poll.interval.ms", Integer.MAX_VALUE,
                "enable.metrics.push", false,
                "metric.reporters", "");
        for (int i = 0; i < Integer.parseInt(args[3]); i++) {
            new Thread(() -> {
                var consumer = new KafkaShareConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
                consumer.subscribe(List.of(args[2]));
                try {
                    run(consumer, args[4]);
                } catch (InterruptedException error) {
                    throw new IllegalStateException(error);
                }
            }).start();
        }
    }

    static void run(ShareConsumer<String, String> consumer, String mode) throws InterruptedException {
        Set<Long> renewed = new HashSet<>();
        while (true) {
            var records = consumer.poll(Duration.ofSeconds(5));
            if (records.isEmpty()) continue;
            for (var record : records) {
                System.out.println("got " + record.partition() + " " + record.offset() + " " + record.deliveryCount().get());
            }
            if (mode.equals("stuck")) Thread.sleep(Long.MAX_VALUE);
            List<ConsumerRecord<String, String>> accepted = new ArrayList<>();
            for (var record : records) {
                var type = decide(record, renewed);
                consumer.acknowledge(record, type);
                if (type == AcknowledgeType.ACCEPT) accepted.add(record);
            }
            consumer.commitSync().forEach((partition, error) -> {
                for (var record : accepted) {
                    if (record.partition() != partition.partition()) continue;
                    System.out.println((error.isEmpty() ? "done " : "refused ") + record.partition() + " " + record.offset());
                }
            });
        }
    }

    static AcknowledgeType decide(ConsumerRecord<String, String> record, Set<Long> renewed) throws InterruptedException {
        switch (record.value()) {
            case "release":
                return AcknowledgeType.RELEASE;
            case "reject":
                return AcknowledgeType.REJECT;
            case "renew":
                return renewed.add(record.offset()) ? AcknowledgeType.RENEW : AcknowledgeType.ACCEPT;
            case "late":
                if (record.deliveryCount().get() > 1) deliveredAgain.countDown();
                deliveredAgain.await();
                return AcknowledgeType.ACCEPT;
            default:
                return AcknowledgeType.ACCEPT;
        }
    }
}
