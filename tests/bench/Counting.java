import java.io.FileReader;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.kstream.Repartitioned;
import org.apache.kafka.streams.state.Stores;

/**
 * A job of Kafka Streams with exactly-once: it repartitions a topic, and counts by key, with a changelog.
 * Arguments: the broker, the topic, the number of its records, a folder for the state, and the replication factor.
 * `--command-config FILE` can follow.
 */
public class Counting {
    public static void main(String[] args) throws Exception {
        int records = Integer.parseInt(args[2]), first = records / 4;
        CountDownLatch warm = new CountDownLatch(first), done = new CountDownLatch(records);
        var builder = new StreamsBuilder();
        var repartitioned = builder.<String, String>stream(args[1])
            .selectKey((key, value) -> "key-" + (int) (Math.random() * 100_000))
            .repartition(Repartitioned.as("keys"));
        repartitioned.groupByKey().count(Materialized.as(Stores.inMemoryKeyValueStore("counts")));
        repartitioned.foreach((key, value) -> {
            warm.countDown();
            done.countDown();
        });
        var settings = new Properties();
        if (args.length > 6) {
            settings.load(new FileReader(args[6]));
        }
        settings.putAll(Map.of(
            "bootstrap.servers", args[0],
            "application.id", args[1],
            "state.dir", args[3],
            "processing.guarantee", "exactly_once_v2",
            "replication.factor", args[4],
            "default.key.serde", Serdes.StringSerde.class,
            "default.value.serde", Serdes.StringSerde.class));
        try (var streams = new KafkaStreams(builder.build(), settings)) {
            streams.start();
            long began = await(warm);
            System.out.println((records - first) + " records in " + (await(done) - began) + " ns");
        }
    }

    static long await(CountDownLatch latch) throws Exception {
        if (!latch.await(5, TimeUnit.MINUTES)) {
            throw new Exception(latch.getCount() + " records are missing");
        }
        return System.nanoTime();
    }
}
