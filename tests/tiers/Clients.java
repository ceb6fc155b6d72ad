import java.time.Duration;
import java.util.List;
import java.util.Optional;
import java.util.Properties;
import java.util.Set;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.streams.kstream.Consumed;
import org.apache.kafka.streams.kstream.Produced;

/** The Java clients of faults.py: `read|copy BOOTSTRAP TOPIC...`. The key of a record is the number of its partition. */
public final class Clients {
    public static void main(String[] args) {
        Properties settings = new Properties();
        settings.put("bootstrap.servers", args[1]);
        List<String> topics = List.of(args).subList(2, args.length);
        if (args[0].equals("read")) {
            read(settings, topics);
        } else {
            copy(settings, topics);
        }
    }

    /** Prints each committed record. OFFSET_OUT_OF_RANGE ends the program. */
    private static void read(Properties settings, List<String> topics) {
        settings.put("isolation.level", "read_committed");
        settings.put("auto.offset.reset", "none");
        var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
        var partitions = topics.stream().flatMap(it -> consumer.partitionsFor(it).stream())
            .map(it -> new TopicPartition(it.topic(), it.partition())).toList();
        consumer.assign(partitions);
        partitions.forEach(it -> consumer.seek(it, 0));
        while (true) {
            for (var it : consumer.poll(Duration.ofSeconds(1))) {
                System.out.println(it.topic() + " " + it.partition() + " " + it.offset() + " " + it.value());
            }
        }
    }

    /** Copies each TOPIC to TOPIC-copy, exactly once. */
    private static void copy(Properties settings, List<String> topics) {
        settings.put("application.id", "copier");
        settings.put("processing.guarantee", "exactly_once_v2");
        settings.put("commit.interval.ms", "500");
        settings.put("transaction.timeout.ms", "60000");
        var builder = new StreamsBuilder();
        var text = Serdes.String();
        for (String topic : topics) {
            builder.stream(topic, Consumed.with(text, text))
                .to(topic + "-copy", Produced.with(text, text, (name, key, value, count) -> Optional.of(Set.of(Integer.parseInt(key)))));
        }
        var streams = new KafkaStreams(builder.build(), settings);
        streams.setUncaughtExceptionHandler(error -> {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
            return StreamThreadExceptionResponse.SHUTDOWN_CLIENT;
        });
        streams.start();
    }
}
