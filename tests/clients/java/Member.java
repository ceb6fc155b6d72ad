import java.time.Duration;
import java.util.Collection;
import java.util.List;
import java.util.Properties;
import java.util.concurrent.CompletableFuture;
import java.util.stream.Collectors;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.CooperativeStickyAssignor;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.RangeAssignor;
import org.apache.kafka.clients.consumer.SubscriptionPattern;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;

/** A group member that uses kafka-clients. See ../groups.py for the command line and the output. */
public record Member(String name) implements ConsumerRebalanceListener {
    private static volatile boolean stopping;

    public static void main(String[] args) {
        String topic = args[2], protocol = args[4], instance = args[5];
        Member member = new Member(args[3]);
        Properties settings = new Properties();
        settings.put("bootstrap.servers", args[0]);
        settings.put("group.id", args[1]);
        settings.put("client.id", member.name);
        settings.put("auto.offset.reset", "earliest");
        settings.put("auto.commit.interval.ms", 200);
        if (protocol.equals("consumer")) {
            settings.put("group.protocol", "consumer");
        } else {
            Class<?> assignor = protocol.equals("eager") ? RangeAssignor.class : CooperativeStickyAssignor.class;
            settings.put("partition.assignment.strategy", assignor.getName());
            settings.put("heartbeat.interval.ms", 300);
        }
        if (!instance.isEmpty()) {
            settings.put("group.instance.id", instance);
        }
        var closed = new CompletableFuture<Void>();
        Runtime.getRuntime().addShutdownHook(new Thread(() -> {
            stopping = true;
            closed.join();
        }));
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            if (topic.startsWith("^")) {
                consumer.subscribe(new SubscriptionPattern(topic), member);
            } else {
                consumer.subscribe(List.of(topic), member);
            }
            while (!stopping) {
                consumer.poll(Duration.ofMillis(200)).forEach(it -> member.report("read " + it.partition() + " " + it.offset()));
            }
        } finally {
            closed.complete(null);
        }
    }

    @Override
    public void onPartitionsAssigned(Collection<TopicPartition> partitions) {
        report("assigned" + numbers(partitions));
    }

    @Override
    public void onPartitionsRevoked(Collection<TopicPartition> partitions) {
        report("revoked" + numbers(partitions));
    }

    @Override
    public void onPartitionsLost(Collection<TopicPartition> partitions) {
        report("lost" + numbers(partitions));
    }

    private static String numbers(Collection<TopicPartition> partitions) {
        return partitions.stream().map(it -> " " + it.partition()).collect(Collectors.joining());
    }

    /** One write for each line, because all members share the file. */
    private void report(String event) {
        System.out.writeBytes((name + " " + event + "\n").getBytes());
        System.out.flush();
    }
}
