import java.util.Map;
import java.util.Scanner;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;

/** The producer of ledger.py with the Java client. Its settings are the defaults. */
public final class LedgerProducer {
    public static void main(String[] args) throws Exception {
        Map<String, Object> settings = Map.of("bootstrap.servers", args[0]);
        int partitions = Integer.parseInt(args[2]);
        var out = System.out;
        System.setOut(System.err);
        Thread input = new Thread(() -> new Scanner(System.in).hasNext());
        input.start();
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            for (int next = 0; input.isAlive(); next++) {
                int number = next;
                producer.send(new ProducerRecord<>(args[1], number % partitions, null, args[3] + ":" + number), (at, error) -> {
                    if (error != null) {
                        error.printStackTrace();
                        Runtime.getRuntime().halt(1);
                    }
                    out.println(number + " " + at.partition() + " " + at.offset() + " " + System.nanoTime());
                });
                input.join(10);
            }
        }
    }
}
