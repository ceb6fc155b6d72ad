// The producer and the workers of compare.py. Each record is its own number, in 100 digits.
//
//   Race kafka|amqp HOST:PORT fill COUNT
//   Race kafka|amqp HOST:PORT work WORKERS FROM MILLISECONDS
//
// A worker is a thread with its own connections. It takes up to 10 records, prints `done TIME NUMBER...`, and accepts them.
// If it gets a number from FROM on, it prints `held TIME NUMBER...` and keeps the records. MILLISECONDS later, the process dies.

import com.rabbitmq.client.Channel;
import com.rabbitmq.client.ConnectionFactory;
import com.rabbitmq.client.Delivery;
import com.rabbitmq.client.MessageProperties;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.serialization.*;

public class Race {
    static final String NAME = "race";
    static final int AT_A_TIME = 10;

    /** Accepts the records of the last call, and waits for the next ones. */
    interface Source extends Callable<List<byte[]>> {}

    public static void main(String[] args) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
        });
        boolean isKafka = args[0].equals("kafka");
        int count = Integer.parseInt(args[3]);
        if (args[2].equals("fill")) {
            if (isKafka) fillTopic(args[1], count);
            else fillQueue(args[1], count);
            return;
        }
        for (int i = 0; i < count; i++) {
            new Thread(() -> {
                try {
                    work(isKafka ? shareConsumer(args[1]) : amqpConsumer(args[1]), Long.parseLong(args[4]), Long.parseLong(args[5]));
                } catch (Exception error) {
                    throw new IllegalStateException(error);
                }
            }).start();
        }
    }

    static void work(Source source, long from, long milliseconds) throws Exception {
        while (true) {
            var line = new StringBuilder();
            boolean holds = false;
            for (byte[] value : source.call()) {
                long number = Long.parseLong(new String(value, 90, 10));
                holds |= number >= from;
                line.append(' ').append(number);
            }
            System.out.println((holds ? "held " : "done ") + System.currentTimeMillis() + line);
            if (holds) {
                Thread.sleep(milliseconds);
                Runtime.getRuntime().halt(0);
            }
        }
    }

    static byte[] value(int number) {
        String digits = Integer.toString(number);
        return ("0".repeat(100 - digits.length()) + digits).getBytes();
    }

    static void fillTopic(String address, int count) {
        Map<String, Object> settings = Map.of("bootstrap.servers", address, "buffer.memory", 1 << 20);
        try (var producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer())) {
            for (int i = 0; i < count; i++) producer.send(new ProducerRecord<>(NAME, value(i)));
        }
    }

    static Source shareConsumer(String address) {
        Map<String, Object> settings = Map.of(
                "bootstrap.servers", address,
                "group.id", NAME,
                "max.poll.records", AT_A_TIME,
                "share.acquire.mode", "record_limit",
                "enable.metrics.push", false,
                "metric.reporters", "");
        var consumer = new KafkaShareConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer());
        consumer.subscribe(List.of(NAME));
        return () -> {
            List<byte[]> values = new ArrayList<>();
            while (values.isEmpty()) consumer.poll(Duration.ofSeconds(5)).forEach(it -> values.add(it.value()));
            return values;
        };
    }

    static Channel channel(String address) throws Exception {
        var factory = new ConnectionFactory();
        factory.setUri("amqp://" + address);
        return factory.newConnection().createChannel();
    }

    static void fillQueue(String address, int count) throws Exception {
        Channel channel = channel(address);
        channel.queueDeclare(NAME, true, false, false, Map.of("x-queue-type", "quorum", "x-delivery-limit", 5));
        channel.confirmSelect();
        for (int i = 0; i < count; i++) {
            channel.basicPublish("", NAME, MessageProperties.MINIMAL_PERSISTENT_BASIC, value(i));
            if (i % 10_000 == 9_999) channel.waitForConfirmsOrDie();
        }
        channel.waitForConfirmsOrDie();
        channel.getConnection().close();
    }

    static Source amqpConsumer(String address) throws Exception {
        Channel channel = channel(address);
        var arrived = new LinkedBlockingQueue<Delivery>();
        var taken = new ArrayList<Delivery>();
        channel.basicQos(AT_A_TIME);
        channel.basicConsume(NAME, false, (tag, delivery) -> arrived.add(delivery), tag -> {});
        return () -> {
            if (!taken.isEmpty()) channel.basicAck(taken.get(taken.size() - 1).getEnvelope().getDeliveryTag(), true);
            taken.clear();
            taken.add(arrived.take());
            arrived.drainTo(taken);
            return taken.stream().map(Delivery::getBody).toList();
        };
    }
}
