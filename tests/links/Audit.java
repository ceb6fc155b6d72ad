import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.serialization.StringDeserializer;

/** audit.py with the Java client, and the protocol of KIP-848. */
public final class Audit {
    public static void main(String[] args) {
        Map<String, Object> settings = Map.of("bootstrap.servers", args[0], "group.id", args[2], "group.protocol", "consumer",
                "enable.auto.commit", false, "auto.offset.reset", "earliest");
        var out = System.out;
        System.setOut(System.err);
        Thread input = new Thread(() -> new Scanner(System.in).hasNext());
        input.start();
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(args[1]));
            while (input.isAlive()) {
                var records = consumer.poll(Duration.ofMillis(200));
                records.forEach(it -> out.println("read " + it.partition() + " " + it.offset()));
                try {
                    consumer.commitSync(records.nextOffsets());
                    records.nextOffsets().forEach((at, next) -> out.println("committed " + at.partition() + " " + next.offset()));
                } catch (KafkaException error) {
                    error.printStackTrace();
                }
            }
        }
    }
}
