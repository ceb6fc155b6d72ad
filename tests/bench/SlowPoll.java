import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Properties;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/** Polls without a wait, and then pauses. Prints when it gets a record. Arguments: properties, pause and limit in seconds. */
public class SlowPoll {
    public static void main(String[] args) throws Exception {
        var properties = new Properties();
        properties.load(Files.newBufferedReader(Path.of(args[0])));
        int pause = Integer.parseInt(args[1]), limit = Integer.parseInt(args[2]), seconds = 0;
        var consumer = new KafkaConsumer<>(properties, new ByteArrayDeserializer(), new ByteArrayDeserializer());
        var partition = new TopicPartition("load", 0);
        consumer.assign(List.of(partition));
        consumer.seek(partition, 0);
        for (; seconds < limit && consumer.poll(Duration.ZERO).isEmpty(); seconds += pause) {
            Thread.sleep(1000L * pause);
        }
        System.out.println((seconds < limit ? "after " : "none in ") + seconds + " s");
    }
}
