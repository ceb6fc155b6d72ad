import static java.nio.charset.StandardCharsets.UTF_8;

import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Comparator;
import java.util.List;
import java.util.Optional;
import java.util.Properties;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.functions.RichMapFunction;
import org.apache.flink.api.common.serialization.SerializationSchema;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.api.common.state.ValueState;
import org.apache.flink.api.common.state.ValueStateDescriptor;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.configuration.ConfigurationUtils;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.KafkaRecordSerializationSchema;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.connector.kafka.sink.TransactionNamingStrategy;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.runtime.state.FunctionInitializationContext;
import org.apache.flink.runtime.state.FunctionSnapshotContext;
import org.apache.flink.streaming.api.checkpoint.CheckpointedFunction;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.streaming.api.operators.StreamingRuntimeContext;

/** Counts the parts of the paths in the topic `paths`, from its last checkpoint on. Its argument is a file with settings. */
public final class FlinkCount {
    private FlinkCount() {}

    public static void main(String[] args) throws Exception {
        Properties settings = new Properties();
        settings.load(Files.newBufferedReader(Path.of(args[0])));
        String bootstrap = settings.getProperty("bootstrap.servers");
        Path checkpoints = Files.createDirectories(Path.of(settings.getProperty("checkpoints")));
        Configuration config = ConfigurationUtils.createConfiguration(settings);
        config.setString("execution.checkpointing.dir", checkpoints.toUri().toString());
        last(checkpoints).ifPresent(file -> config.setString("execution.state-recovery.path", file.toUri().toString()));

        KafkaSource<String> source = KafkaSource.<String>builder()
                .setBootstrapServers(bootstrap)
                .setTopics("paths")
                .setGroupId("flink")
                .setValueOnlyDeserializer(new SimpleStringSchema())
                .build();
        KafkaSink<String> sink = KafkaSink.<String>builder()
                .setBootstrapServers(bootstrap)
                .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE)
                .setTransactionalIdPrefix("flink")
                .setTransactionNamingStrategy(TransactionNamingStrategy.valueOf(settings.getProperty("naming")))
                // Flink's default of an hour is above the default of transaction.max.timeout.ms.
                .setProperty("transaction.timeout.ms", "900000")
                .setRecordSerializer(KafkaRecordSerializationSchema.<String>builder()
                        .setTopic("counts")
                        .setKeySerializationSchema(new Column(0))
                        .setValueSerializationSchema(new Column(1))
                        .build())
                .build();
        StreamExecutionEnvironment flink = StreamExecutionEnvironment.createLocalEnvironment(2, config);
        flink.getConfig().disableClosureCleaner();
        flink.fromSource(source, WatermarkStrategy.noWatermarks(), "paths")
                .flatMap((path, words) -> List.of(path.split("/")).forEach(words::collect), Types.STRING)
                .keyBy(word -> word)
                .map(new Count())
                .sinkTo(sink);
        flink.execute();
    }

    private static Optional<Path> last(Path checkpoints) throws Exception {
        try (var files = Files.walk(checkpoints)) {
            return files.filter(file -> file.endsWith("_metadata")).max(Comparator.comparing(file -> file.toFile().lastModified()));
        }
    }

    private record Column(int index) implements SerializationSchema<String> {
        @Override
        public byte[] serialize(String line) {
            return line.split("\t")[index].getBytes(UTF_8);
        }
    }

    private static final class Count extends RichMapFunction<String, String> implements CheckpointedFunction {
        private transient ValueState<Long> count;

        @Override
        public void initializeState(FunctionInitializationContext context) {
            count = context.getKeyedStateStore().getState(new ValueStateDescriptor<>("count", Types.LONG));
        }

        @Override
        public String map(String word) throws Exception {
            count.update(count.value() == null ? 1 : count.value() + 1);
            return word + "\t" + count.value();
        }

        /** Delays the task, so that a kill can fall between a checkpoint and its commit. */
        @Override
        public void snapshotState(FunctionSnapshotContext context) {
            ((StreamingRuntimeContext) getRuntimeContext()).getProcessingTimeService().registerTimer(0, time -> Thread.sleep(1000));
        }
    }
}
