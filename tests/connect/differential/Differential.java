// Reads cases as JSON lines, runs them in Kafka Connect's classes, and writes them with the field "java".

import static java.nio.charset.StandardCharsets.UTF_8;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.io.*;
import java.math.BigDecimal;
import java.util.*;
import org.apache.kafka.common.Configurable;
import org.apache.kafka.common.record.TimestampType;
import org.apache.kafka.connect.connector.ConnectRecord;
import org.apache.kafka.connect.data.ConnectSchema;
import org.apache.kafka.connect.data.SchemaAndValue;
import org.apache.kafka.connect.data.Struct;
import org.apache.kafka.connect.header.Header;
import org.apache.kafka.connect.sink.SinkRecord;
import org.apache.kafka.connect.source.SourceRecord;
import org.apache.kafka.connect.storage.Converter;
import org.apache.kafka.connect.storage.SimpleHeaderConverter;
import org.apache.kafka.connect.transforms.Transformation;
import org.apache.kafka.connect.transforms.predicates.Predicate;

@SuppressWarnings({"rawtypes", "unchecked"})
public class Differential {
    static final ObjectMapper JSON = new ObjectMapper();
    static final SimpleHeaderConverter HEADERS = new SimpleHeaderConverter();
    static final Map<JsonNode, Converter> CONVERTERS = new HashMap<>();

    /** The case has reached a difference that the README lists. */
    static class Known extends RuntimeException {
        Known(String name) {
            super(name);
        }
    }

    public static void main(String[] args) throws Exception {
        if (Runtime.version().feature() < 25) {
            throw new IllegalStateException("The cases are recorded with Java 25. Set JAVA_HOME to it.");
        }
        var in = new BufferedReader(new InputStreamReader(System.in, UTF_8));
        var out = new BufferedWriter(new OutputStreamWriter(System.out, UTF_8));
        for (String line; (line = in.readLine()) != null; ) {
            var test = (ObjectNode) JSON.readTree(line);
            try {
                test.set("java", run(test));
            } catch (Known known) {
                test.putObject("java").put("known", known.getMessage());
            } catch (RuntimeException error) {
                String message = error.toString().replaceAll("@[0-9a-f]+", "");
                test.putObject("java").put(message.contains("mismatching scale") ? "known" : "failed", message);
            }
            out.write(test + "\n");
        }
        out.flush();
    }

    static ObjectNode run(JsonNode test) throws Exception {
        var transforms = new ArrayList<Transformation>();
        for (JsonNode spec : test.get("transforms")) {
            transforms.add((Transformation) configured(spec));
        }
        ObjectNode result = JSON.createObjectNode();
        ConnectRecord record = read(test);
        for (int i = 0; i < transforms.size(); i++) {
            JsonNode spec = test.get("transforms").get(i);
            if (spec.has("predicate") && !((Predicate) configured(spec.get("predicate"))).test(record)) {
                continue;
            }
            if (spec.get("type").asText().contains("Cast$") && spec.get("config").toString().contains("string")) {
                checkDates(spec.get("type").asText().endsWith("Key") ? record.key() : record.value());
            }
            record = transforms.get(i).apply(record);
            if (record == null) {
                return result.put("dropped", true);
            }
        }
        var headers = result.putArray("headers");
        for (Header header : record.headers()) {
            checkDates(header.value());
            byte[] bytes = HEADERS.fromConnectHeader("", header.key(), header.schema(), header.value());
            headers.addArray().add(header.key()).add(text(bytes)).add(typeName(header.value()));
        }
        Converter writer = converter(test.get("writer"));
        return result.put("topic", record.topic())
            .put("key", text(writer.fromConnectData("", record.keySchema(), record.key())))
            .put("value", text(writer.fromConnectData("", record.valueSchema(), record.value())));
    }

    static ConnectRecord read(JsonNode test) throws Exception {
        Converter reader = converter(test.get("reader"));
        SchemaAndValue key = reader.toConnectData("", bytes(test.get("key")));
        SchemaAndValue value = reader.toConnectData("", bytes(test.get("value")));
        String topic = test.get("topic").asText();
        Integer partition = test.get("partition").isNull() ? null : test.get("partition").asInt();
        Long timestamp = test.get("timestamp").isNull() ? null : test.get("timestamp").asLong();
        ConnectRecord record = test.get("offset").isNull()
            ? new SourceRecord(null, null, topic, partition, key.schema(), key.value(), value.schema(), value.value(), timestamp)
            : new SinkRecord(topic, partition, key.schema(), key.value(), value.schema(), value.value(),
                test.get("offset").asLong(), timestamp, TimestampType.CREATE_TIME);
        for (JsonNode header : test.get("headers")) {
            record.headers().add(header.get(0).asText(), HEADERS.toConnectHeader("", "", bytes(header.get(1))));
        }
        return record;
    }

    /** Java writes a time before 1970 without its date. */
    static void checkDates(Object value) {
        switch (value) {
            case Date date when date.getTime() < 0 -> throw new Known("a time before 1970");
            case Struct struct -> struct.schema().fields().forEach(field -> {
                checkDates(struct.get(field));
                checkDates(field.schema().defaultValue());
            });
            case List<?> items -> items.forEach(Differential::checkDates);
            case Map<?, ?> map -> map.values().forEach(Differential::checkDates);
            case null, default -> { }
        }
    }

    static String typeName(Object value) {
        return switch (value) {
            case null -> "null";
            case BigDecimal decimal -> "Decimal";
            case Date date -> "Date";
            default -> ConnectSchema.schemaType(value.getClass()).name();
        };
    }

    static Converter converter(JsonNode spec) throws Exception {
        if (!CONVERTERS.containsKey(spec)) {
            var converter = (Converter) instance(spec);
            converter.configure(JSON.convertValue(spec.get("config"), Map.class), false);
            CONVERTERS.put(spec, converter);
        }
        return CONVERTERS.get(spec);
    }

    static Object configured(JsonNode spec) throws Exception {
        var plugin = (Configurable) instance(spec);
        plugin.configure(JSON.convertValue(spec.get("config"), Map.class));
        return plugin;
    }

    static Object instance(JsonNode spec) throws Exception {
        return Class.forName(spec.get("type").asText()).getConstructor().newInstance();
    }

    static byte[] bytes(JsonNode text) {
        return text.isNull() ? null : text.asText().getBytes(UTF_8);
    }

    static String text(byte[] bytes) {
        String text = bytes == null ? null : new String(bytes, UTF_8);
        if (text != null && text.contains("[B@")) {
            throw new Known("the address of bytes");
        }
        return text;
    }
}
