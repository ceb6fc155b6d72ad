import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** The story of launchers.py, with Kafka's client. */
public class Story {
    public static void main(String[] arguments) throws Exception {
        try {
            new OttlaCluster(1, Map.of(), Map.of("num.partitions", "few"));
        } catch (IOException error) {
            System.out.println("a wrong setting is named: " + error.getMessage().contains("num.partitions"));
        }

        Path directory;
        try (var cluster = new OttlaCluster(3, Map.of("orders", 2), Map.of())) {
            directory = cluster.directory();
            Map<String, Object> config = Map.of("bootstrap.servers", cluster.bootstrap());
            try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
                producer.send(new ProducerRecord<>("orders", 1, null, "before")).get();
                cluster.kill(1);
                look("running running");
                producer.send(new ProducerRecord<>("orders", 1, null, "without 1")).get();
                cluster.restart(1);
                cluster.pause(2);
                look("T running running");
                cluster.resume(2);
                look("running running running");
                producer.send(new ProducerRecord<>("orders", 1, null, "after")).get();
            }
            try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
                var partitions = List.of(new TopicPartition("orders", 1));
                consumer.assign(partitions);
                consumer.seekToBeginning(partitions);
                var values = new ArrayList<String>();
                while (values.size() < 3) consumer.poll(Duration.ofSeconds(1)).forEach(it -> values.add(it.value()));
                System.out.println("read: " + String.join(", ", values));
            }
        }
        System.out.println("closed, and the directory exists: " + Files.exists(directory));

        new OttlaCluster(1, Map.of(), Map.of()).pause(1);
        look("T");
    }

    static void look(String states) throws IOException {
        System.out.println("nodes: " + states);
        System.in.read();
    }
}
