import java.io.BufferedReader;
import java.io.BufferedWriter;
import java.io.InputStreamReader;
import java.io.OutputStreamWriter;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.MessageDigest;
import java.time.Duration;
import java.util.Arrays;
import java.util.HashMap;
import java.util.HexFormat;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.atomic.AtomicReference;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.WakeupException;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** The Java client as a foreign client; see ../README.md for the command line. */
public final class Client {
    private Client() {}

    public static void main(String[] args) throws Exception {
        Map<String, String> options = new HashMap<>();
        for (int at = 1; at < args.length; at += 2) {
            options.put(args[at].substring(2), args[at + 1]);
        }
        if (args[0].equals("produce")) {
            produce(options);
        } else if (args[0].equals("transact")) {
            transact(options.get("bootstrap"), options.get("topic"), options.get("group"));
        } else {
            consume(options);
        }
    }

    private static Properties connection(Map<String, String> options) {
        Properties settings = new Properties();
        settings.put("bootstrap.servers", options.get("bootstrap"));
        String user = System.getenv("CLIENT_USER");
        if (user != null) {
            settings.put("security.protocol", "SASL_SSL");
            settings.put("ssl.truststore.type", "PEM");
            settings.put("ssl.truststore.location", System.getenv("CLIENT_CA"));
            settings.put("sasl.mechanism", "SCRAM-SHA-512");
            settings.put("sasl.jaas.config", "org.apache.kafka.common.security.scram.ScramLoginModule required"
                    + " username=\"" + user + "\" password=\"" + System.getenv("CLIENT_PASSWORD") + "\";");
        }
        return settings;
    }

    private static void produce(Map<String, String> options) throws Exception {
        Properties settings = connection(options);
        settings.put("acks", "all");
        settings.put("enable.idempotence", "true");
        settings.put("compression.type", options.get("codec"));
        settings.put("linger.ms", "20");
        settings.put("delivery.timeout.ms", "60000");
        AtomicReference<Exception> failed = new AtomicReference<>();
        int count = 0;
        try (var producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer());
                BufferedReader lines = Files.newBufferedReader(Path.of(options.get("file")))) {
            for (String line = lines.readLine(); line != null; line = lines.readLine()) {
                int tab = line.indexOf('\t');
                byte[] key = line.substring(0, tab).getBytes(StandardCharsets.UTF_8);
                byte[] value = line.substring(tab + 1).getBytes(StandardCharsets.UTF_8);
                producer.send(new ProducerRecord<>(options.get("topic"), key, value), (metadata, error) -> {
                    if (error != null) {
                        failed.set(error);
                    }
                });
                count++;
            }
            producer.flush();
        }
        if (failed.get() != null) {
            throw failed.get();
        }
        System.out.println("SENT " + count);
    }

    private static void transact(String bootstrap, String topic, String id) throws Exception {
        Map<String, Object> settings = Map.of(
                "bootstrap.servers", bootstrap, "transactional.id", id, "transaction.timeout.ms", 600_000, "group.id", id);
        var producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer());
        var consumer = new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer());
        producer.initTransactions();
        var lines = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line = lines.readLine(); line != null; line = lines.readLine()) {
            String[] words = line.split(" ");
            switch (words[0]) {
                case "begin" -> producer.beginTransaction();
                case "send" -> {
                    byte[] key = words[2].getBytes(StandardCharsets.UTF_8);
                    producer.send(new ProducerRecord<>(topic, Integer.valueOf(words[1]), key, key)).get();
                }
                case "offset" -> producer.sendOffsetsToTransaction(
                        Map.of(new TopicPartition(topic, 0), new OffsetAndMetadata(Long.parseLong(words[1]))),
                        consumer.groupMetadata());
                case "commit" -> producer.commitTransaction();
                case "abort" -> producer.abortTransaction();
                default -> throw new IllegalArgumentException(line);
            }
            System.out.println("OK");
        }
    }

    private static void consume(Map<String, String> options) throws Exception {
        int rate = Integer.parseInt(options.getOrDefault("rate", "0"));
        Properties settings = connection(options);
        settings.put("group.id", options.get("group"));
        settings.put("auto.offset.reset", "earliest");
        settings.put("isolation.level", "read_committed");
        settings.put("auto.commit.interval.ms", "500");
        settings.put("session.timeout.ms", "6000");
        settings.put("heartbeat.interval.ms", "500");
        settings.put("max.poll.records", "200");
        MessageDigest sha1 = MessageDigest.getInstance("SHA-1");
        var out = new BufferedWriter(new OutputStreamWriter(System.out, StandardCharsets.UTF_8));
        var consumer = new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer());
        Thread main = Thread.currentThread();
        Runtime.getRuntime().addShutdownHook(new Thread(() -> {
            consumer.wakeup();
            try {
                main.join(10_000);
            } catch (InterruptedException error) {
                Thread.currentThread().interrupt();
            }
        }));
        try {
            consumer.subscribe(Arrays.asList(options.get("topic").split(",")));
            while (true) {
                // A later poll commits these records, so print them first.
                ConsumerRecords<byte[], byte[]> records = consumer.poll(Duration.ofMillis(200));
                for (ConsumerRecord<byte[], byte[]> record : records) {
                    out.write("REC\t" + record.topic() + "\t" + record.partition() + "\t" + record.offset() + "\t"
                            + new String(record.key(), StandardCharsets.UTF_8) + "\t"
                            + HexFormat.of().formatHex(sha1.digest(record.value())) + "\n");
                }
                out.flush();
                if (rate > 0) {
                    Thread.sleep(1000L * records.count() / rate);
                }
            }
        } catch (WakeupException stopped) {
            consumer.close();
        }
        // The shutdown hook waits for the end of main. The exit code stays that of SIGTERM (143).
    }
}
