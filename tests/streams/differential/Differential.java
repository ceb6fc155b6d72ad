// Runs the cases of generate.py in Kafka's TopologyTestDriver, and adds what it wrote to each case.
// The functions of the operators must equal those in crates/topology/tests/it/differential/interpreter.rs.

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.time.Instant;
import java.util.*;
import org.apache.kafka.common.serialization.*;
import org.apache.kafka.common.utils.Bytes;
import org.apache.kafka.streams.*;
import org.apache.kafka.streams.kstream.*;
import org.apache.kafka.streams.processor.PunctuationType;
import org.apache.kafka.streams.processor.api.*;
import org.apache.kafka.streams.processor.api.Record;
import org.apache.kafka.streams.state.*;

public class Differential {
    static final Serde<String> TEXT = Serdes.String();
    static final String[] KEYS = {"a", "b", "ab", "c", "a", "b", null};

    final StreamsBuilder builder = new StreamsBuilder();
    final List<Object> nodes = new ArrayList<>();
    KStream<String, String> otherBranch;

    public static void main(String[] args) throws Exception {
        var json = new ObjectMapper();
        var lines = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = lines.readLine()) != null; ) {
            var it = (ObjectNode) json.readTree(line);
            try {
                var interpreter = new Differential();
                it.get("operators").forEach(operator -> interpreter.nodes.add(interpreter.add(operator)));
                var topology = interpreter.builder.build();
                it.set("subtopologies", json.valueToTree(inputsOfSubtopologies(topology)));
                it.set("topics", json.valueToTree(run(topology, it.get("events"), args[0])));
            } catch (RuntimeException error) {
                throw new IllegalStateException("seed " + it.get("seed"), error);
            }
            System.out.println(json.writeValueAsString(it));
        }
    }

    static List<Set<String>> inputsOfSubtopologies(Topology topology) {
        var all = new ArrayList<Set<String>>();
        for (var subtopology : topology.describe().subtopologies()) {
            var inputs = new TreeSet<String>();
            for (var node : subtopology.nodes()) {
                if (node instanceof TopologyDescription.Source source) inputs.addAll(source.topicSet());
            }
            all.add(inputs);
        }
        return all;
    }

    /** Returns the key, value and timestamp of each record. A changelog is compacted and sorted. */
    static Map<String, Collection<Object[]>> run(Topology topology, JsonNode events, String stateDir) {
        var settings = new Properties();
        settings.put("application.id", "app");
        settings.put("state.dir", stateDir);
        settings.put("statestore.cache.max.bytes", 1 << 20);
        settings.put("__emit.interval.ms.kstreams.windowed.aggregation__", 0L);
        settings.put("dsl.store.suppliers.class", BuiltInDslStoreSuppliers.InMemoryDslStoreSuppliers.class);
        settings.put("default.key.serde", Serdes.StringSerde.class);
        settings.put("default.value.serde", Serdes.StringSerde.class);
        settings.put("__emit.interval.ms.kstreams.outer.join.spurious.results.fix__", 0L);
        var topics = new TreeMap<String, Collection<Object[]>>();
        try (var driver = new TopologyTestDriver(topology, settings, Instant.EPOCH)) {
            for (var event : events) {
                switch (event.get(0).asText()) {
                    case "record" -> driver.createInputTopic(event.get(1).asText(), TEXT.serializer(), TEXT.serializer())
                        .pipeInput(event.get(2).textValue(), event.get(3).textValue(), event.get(4).asLong());
                    case "clock" -> driver.advanceWallClockTime(millis(event.get(1)));
                    default -> { }
                }
            }
            var bytes = new ByteArrayDeserializer();
            for (var topic : driver.producedTopicNames()) {
                var all = new ArrayList<Object[]>();
                var last = new TreeMap<String, Object[]>();
                for (var record : driver.createOutputTopic(topic, bytes, bytes).readRecordsToList()) {
                    Object[] entry = {hex(record.key()), hex(record.value()), record.timestamp()};
                    all.add(entry);
                    last.put(String.valueOf(entry[0]), entry);
                }
                topics.put(topic, topic.endsWith("-changelog") ? last.values() : all);
            }
        }
        return topics;
    }

    static String hex(byte[] bytes) {
        return bytes == null ? null : HexFormat.of().formatHex(bytes);
    }

    static Duration millis(JsonNode number) {
        return Duration.ofMillis(number.asLong());
    }

    static int hash(String text) {
        return text == null ? 0 : text.chars().sum();
    }

    static String keyOf(String text) {
        return KEYS[hash(text) % KEYS.length];
    }

    /** Combines two texts so that their order shows, and keeps the last 40 characters. */
    static String glue(String left, String sign, String right) {
        var text = (left == null ? "_" : left) + sign + (right == null ? "_" : right);
        return text.substring(Math.max(0, text.length() - 40));
    }

    static boolean keep(String key, String value) {
        return (hash(key) + hash(value)) % 3 != 0;
    }

    static List<String> copies(String value) {
        var copies = new ArrayList<String>();
        for (int i = 0; i < hash(value) % 3; i++) copies.add(glue(value, "#", "" + i));
        return copies;
    }

    @SuppressWarnings("unchecked")
    <T> T input(JsonNode operator, int index) {
        return (T) nodes.get(operator.get("from").get(index).asInt());
    }

    KStream<String, String> stream(JsonNode operator) {
        return input(operator, 0);
    }

    KTable<String, String> table(JsonNode operator, int index) {
        return input(operator, index);
    }

    static <V, S extends org.apache.kafka.streams.processor.StateStore> Materialized<String, V, S> store(String name, Serde<V> values) {
        return Materialized.<String, V, S>as(name).withKeySerde(TEXT).withValueSerde(values)
            .withStoreType(BuiltInDslStoreSuppliers.IN_MEMORY).withCachingDisabled();
    }

    /** With its default retention, Java can drop a sliding window before its final result, or before a new window starts from it. */
    static <V> Materialized<String, V, WindowStore<Bytes, byte[]>> windowStore(String name, Serde<V> values, JsonNode it) {
        Materialized<String, V, WindowStore<Bytes, byte[]>> store = store(name, values);
        var isSliding = it.get("op").asText().equals("sliding") || it.path("how").asText().equals("sliding");
        return isSliding ? store.withRetention(Duration.ofDays(365_000)) : store;
    }

    Object add(JsonNode it) {
        String name = "n" + nodes.size(), topic = "in" + nodes.size(), out = "out" + nodes.size();
        String how = it.path("how").asText(), fold = it.path("fold").asText();
        ValueJoiner<String, String, String> join = (left, right) -> glue(left, "&", right);
        ValueJoinerWithKey<String, String, String, String> keyedJoin =
            (k, left, right) -> it.path("keyed").asBoolean() ? glue(k, "/", join.apply(left, right)) : join.apply(left, right);
        switch (it.get("op").asText()) {
            case "stream": return builder.stream(topic);
            case "stream_without_nulls":
                var consumed = Consumed.with(TEXT, TEXT);
                if (it.get("own_time").asBoolean()) consumed = consumed.withTimestampExtractor((record, time) -> hash((String) record.value()) % 23);
                return builder.stream(topic, consumed).filter((k, v) -> v != null);
            case "table": return builder.table(topic, store(name, TEXT));
            case "global": return builder.globalTable(topic, store(name, TEXT));
            case "filter": return stream(it).filter(Differential::keep);
            case "map_values": return stream(it).mapValues(v -> hash(v) % 7 == 1 ? null : glue(v, "m", ""));
            case "map_with_key": return stream(it).mapValues((k, v) -> glue(k, "/", v));
            case "flat_map_with_key": return stream(it).flatMapValues((k, v) -> copies(glue(k, "/", v)));
            case "stamp": return stream(it).processValues(Stamp::new);
            case "select_key": return stream(it).selectKey((k, v) -> keyOf(v));
            case "map": return stream(it).map((k, v) -> KeyValue.pair(keyOf(v), glue(k, ":", v)));
            case "flat_map_values": return stream(it).flatMapValues(v -> copies(v));
            case "flat_map": return stream(it).flatMap((k, v) -> copies(v).stream().map(c -> KeyValue.pair(keyOf(c), c)).toList());
            case "shift_time": return stream(it).processValues(Shift::new);
            case "branch":
                var branches = stream(it).split(Named.as(name))
                    .branch(Differential::keep, Branched.as("-first")).defaultBranch(Branched.as("-other"));
                otherBranch = branches.get(name + "-other");
                return branches.get(name + "-first");
            case "other_branch": return otherBranch;
            case "merge": return stream(it).merge(input(it, 1));
            case "repartition": return stream(it).repartition(Repartitioned.as(name));
            case "to_table": return stream(it).toTable(Named.as(name), store(name, TEXT));
            case "fold":
                var grouped = group(stream(it), it, name);
                Materialized<String, Long, KeyValueStore<Bytes, byte[]>> counts = store(name, Serdes.Long());
                if (it.get("cached").asBoolean()) counts = counts.withCachingEnabled();
                if (fold.equals("count")) return grouped.count(counts).toStream().mapValues(v -> "" + v);
                if (fold.equals("reduce")) return grouped.reduce((sum, v) -> glue(sum, "+", v), store(name, TEXT));
                // Without its cache, Java passes on the initial value as the old row of a new key.
                return grouped.aggregate(() -> null, (k, v, sum) -> glue(sum == null ? "0" : sum, k, v), store(name, TEXT));
            case "window", "sliding": return window(it, name, out);
            case "cogroup": return cogroup(it, name, out);
            case "suppress":
                var buffer = Suppressed.BufferConfig.unbounded().withLoggingDisabled();
                return table(it, 0).suppress(Suppressed.untilTimeLimit(millis(it.get("size")), buffer)).toStream();
            case "session": return session(it, name, out);
            case "join_table":
                return how.equals("inner") ? stream(it).join(table(it, 1), keyedJoin, Joined.as(name))
                    : stream(it).leftJoin(table(it, 1), keyedJoin, Joined.as(name));
            case "join_global":
                GlobalKTable<String, String> global = input(it, 1);
                var values = stream(it).filter((k, v) -> v != null);
                ValueJoinerWithStreamAndMappedKey<String, String, String, String, String> globalJoin = (k, _, own, row) -> keyedJoin.apply(k, own, row);
                return how.equals("inner") ? values.join(global, (_, v) -> keyOf(v), globalJoin) : values.leftJoin(global, (_, v) -> keyOf(v), globalJoin);
            case "join_stream":
                KStream<String, String> right = input(it, 1);
                var within = JoinWindows.ofTimeDifferenceAndGrace(Duration.ZERO, millis(it.get("grace")))
                    .before(millis(it.get("before"))).after(millis(it.get("after")));
                var joined = StreamJoined.with(TEXT, TEXT, TEXT).withName(name).withStoreName(name)
                    .withDslStoreSuppliers(BuiltInDslStoreSuppliers.IN_MEMORY);
                if (how.equals("inner")) return stream(it).join(right, keyedJoin, within, joined);
                return how.equals("left") ? stream(it).leftJoin(right, keyedJoin, within, joined) : stream(it).outerJoin(right, keyedJoin, within, joined);
            case "to_stream": return table(it, 0).toStream();
            case "filter_rows": return table(it, 0).filter(Differential::keep);
            case "map_rows": return table(it, 0).mapValues((k, v) -> glue(v, "m", it.get("keyed").asBoolean() ? k : ""));
            case "materialize": return table(it, 0).mapValues(v -> v, store(name, TEXT));
            case "regroup":
                var groups = table(it, 0).groupBy((k, v) -> KeyValue.pair(keyOf(v), glue(k, ":", v)), Grouped.with(name, TEXT, TEXT));
                if (fold.equals("count")) return groups.count(store(name, Serdes.Long())).mapValues(v -> "" + v);
                if (fold.equals("reduce")) return groups.reduce((sum, v) -> glue(sum, "+", v), (sum, v) -> glue(sum, "-", v), store(name, TEXT));
                return groups.aggregate(() -> "0", (k, v, sum) -> glue(sum, k, v), (k, v, sum) -> glue(sum, "-", v), store(name, TEXT));
            case "join_rows":
                if (how.equals("inner")) return table(it, 0).join(table(it, 1), join);
                return how.equals("left") ? table(it, 0).leftJoin(table(it, 1), join) : table(it, 0).outerJoin(table(it, 1), join);
            case "join_foreign":
                return how.equals("inner") ? table(it, 0).join(table(it, 1), v -> keyOf(v), join, TableJoined.as(name), store(name, TEXT))
                    : table(it, 0).leftJoin(table(it, 1), v -> keyOf(v), join, TableJoined.as(name), store(name, TEXT));
            case "process":
                builder.addStateStore(Stores.keyValueStoreBuilder(Stores.inMemoryKeyValueStore(name), TEXT, TEXT));
                var input = it.get("rekeyed").asBoolean() ? stream(it).repartition(Repartitioned.as(name)) : stream(it);
                return input.process(() -> new Remember(it, name), name);
            case "write_stream":
                stream(it).to(out);
                return null;
            case "route":
                stream(it).to((k, v, context) -> out + "-" + hash(v) % 2);
                return null;
            case "write_table":
                table(it, 0).toStream().to(out);
                return null;
            default: throw new IllegalArgumentException(it.toString());
        }
    }

    static KGroupedStream<String, String> group(KStream<String, String> stream, JsonNode it, String name) {
        var grouped = Grouped.with(name, TEXT, TEXT);
        return it.get("regroup").asBoolean() ? stream.groupBy((k, v) -> keyOf(v), grouped) : stream.groupByKey(grouped);
    }

    KStream<String, String> window(JsonNode it, String name, String out) {
        var windows = TimeWindows.ofSizeAndGrace(millis(it.get("size")), millis(it.get("grace"))).advanceBy(millis(it.get("advance")));
        var records = group(stream(it).filter((k, v) -> v != null), it, name);
        var isSliding = it.get("op").asText().equals("sliding");
        var grouped = isSliding ? records.windowedBy(sliding(it)) : records.windowedBy(windows);
        // `suppress` would emit a sliding window while it still accepts records.
        if (isSliding && it.get("final").asBoolean()) grouped = grouped.emitStrategy(EmitStrategy.onWindowClose());
        var keys = WindowedSerdes.timeWindowedSerdeFrom(String.class, windows.size());
        return switch (it.get("fold").asText()) {
            case "count" -> results(grouped.count(windowStore(name, Serdes.Long(), it)), it, keys, out);
            case "reduce" -> results(grouped.reduce((sum, v) -> glue(sum, "+", v), windowStore(name, TEXT, it)), it, keys, out);
            default -> results(grouped.aggregate(() -> "0", (k, v, sum) -> glue(sum, k, v), windowStore(name, TEXT, it)), it, keys, out);
        };
    }

    static SlidingWindows sliding(JsonNode it) {
        return SlidingWindows.ofTimeDifferenceAndGrace(millis(it.get("size")), millis(it.get("grace")));
    }

    Object cogroup(JsonNode it, String name, String out) {
        CogroupedKStream<String, String> all = null;
        for (int index = 0; index < it.get("from").size(); index++) {
            KStream<String, String> stream = input(it, index);
            var grouped = group(stream.filter((k, v) -> v != null), it, name + "-" + index);
            var sign = "<" + index;
            Aggregator<String, String, String> add = (k, v, sum) -> glue(sum == null ? "0" : sum, sign, v);
            all = all == null ? grouped.cogroup(add) : all.cogroup(grouped, add);
        }
        Duration size = millis(it.get("size")), grace = millis(it.get("grace"));
        var keys = WindowedSerdes.timeWindowedSerdeFrom(String.class, size.toMillis());
        return switch (it.get("how").asText()) {
            case "table" -> all.aggregate(() -> null, store(name, TEXT));
            case "window" -> results(all.windowedBy(TimeWindows.ofSizeAndGrace(size, grace)).aggregate(() -> "0", windowStore(name, TEXT, it)), it, keys, out);
            case "sliding" -> results(all.windowedBy(sliding(it)).aggregate(() -> "0", windowStore(name, TEXT, it)), it, keys, out);
            default -> results(
                all.windowedBy(SessionWindows.ofInactivityGapAndGrace(size, grace)).aggregate(() -> "0", (k, sum, other) -> glue(sum, "|", other), store(name, TEXT)),
                it, WindowedSerdes.sessionWindowedSerdeFrom(String.class), out);
        };
    }

    KStream<String, String> session(JsonNode it, String name, String out) {
        var windows = SessionWindows.ofInactivityGapAndGrace(millis(it.get("size")), millis(it.get("grace")));
        var grouped = group(stream(it).filter((k, v) -> v != null), it, name).windowedBy(windows);
        var keys = WindowedSerdes.sessionWindowedSerdeFrom(String.class);
        return switch (it.get("fold").asText()) {
            case "count" -> results(grouped.count(store(name, Serdes.Long())), it, keys, out);
            case "reduce" -> results(grouped.reduce((sum, v) -> glue(sum, "+", v), store(name, TEXT)), it, keys, out);
            default -> results(grouped.aggregate(
                () -> "0", (k, v, sum) -> glue(sum, k, v), (k, sum, other) -> glue(sum, "|", other), store(name, TEXT)), it, keys, out);
        };
    }

    /** Writes the results with their windowed keys, and returns them with the window in the value. */
    static <V> KStream<String, String> results(KTable<Windowed<String>, V> table, JsonNode it, Serde<Windowed<String>> keys, String out) {
        // Java can emit a session that ends at the close time again. Ottla emits it once.
        var closed = new HashSet<Windowed<String>>();
        var results = it.path("final").asBoolean() && !it.get("op").asText().equals("sliding")
            ? table.suppress(Suppressed.untilWindowCloses(Suppressed.BufferConfig.unbounded().withLoggingDisabled()))
                .toStream().filter((k, v) -> it.get("op").asText().equals("window") || closed.add(k))
            : table.toStream();
        var texts = results.mapValues(v -> v == null ? null : "" + v);
        texts.to(out, Produced.with(keys, TEXT));
        return texts.map((k, v) -> KeyValue.pair(k.key(), v == null ? null : glue(v, "@", k.window().start() % 100 + "-" + k.window().end() % 100)));
    }

    static class Shift extends ContextualFixedKeyProcessor<String, String, String> {
        @Override
        public void process(FixedKeyRecord<String, String> record) {
            context().forward(record.withTimestamp(record.timestamp() + hash(record.value()) % 5));
        }
    }

    /** Adds the topic and the offset of a record of an input to its value. */
    static class Stamp extends ContextualFixedKeyProcessor<String, String, String> {
        @Override
        public void process(FixedKeyRecord<String, String> record) {
            var place = context().recordMetadata().filter(it -> it.topic() != null && it.topic().startsWith("in"));
            context().forward(record.withValue(glue(record.value(), "^", place.map(it -> it.topic() + it.offset()).orElse(null))));
        }
    }

    /** Collects the values of each key, and emits what it had before. Its punctuators emit and thin out the store. */
    static class Remember extends ContextualProcessor<String, String, String, String> {
        final JsonNode settings;
        final String name;
        KeyValueStore<String, String> store;

        Remember(JsonNode settings, String name) {
            this.settings = settings;
            this.name = name;
        }

        @Override
        public void init(ProcessorContext<String, String> context) {
            super.init(context);
            store = context.getStateStore(name);
            Map.of("stream_interval", PunctuationType.STREAM_TIME, "clock_interval", PunctuationType.WALL_CLOCK_TIME).forEach((field, type) -> {
                if (settings.get(field).asInt() > 0) context.schedule(millis(settings.get(field)), type, this::punctuate);
            });
        }

        @Override
        public void process(Record<String, String> record) {
            if (record.key() == null) return;
            var old = store.get(record.key());
            store.put(record.key(), record.value() == null ? null : glue(old, ",", record.value()));
            context().forward(record.withValue(old));
        }

        void punctuate(long now) {
            var entries = new ArrayList<KeyValue<String, String>>();
            try (var all = store.all()) {
                all.forEachRemaining(entries::add);
            }
            for (var entry : entries) {
                if (hash(entry.value) % 2 == 0) store.delete(entry.key);
                context().forward(new Record<>(entry.key, entry.value, now));
            }
        }
    }
}
