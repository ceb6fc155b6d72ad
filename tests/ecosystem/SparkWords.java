import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Properties;
import org.apache.spark.sql.Dataset;
import org.apache.spark.sql.Row;
import org.apache.spark.sql.SparkSession;

/**
 * Writes the parts of the committed paths in the topic `paths` to files and to the topic `words`, each with its origin.
 * Its argument is a file with settings.
 */
public final class SparkWords {
    private SparkWords() {}

    public static void main(String[] args) throws Exception {
        Properties settings = new Properties();
        settings.load(Files.newBufferedReader(Path.of(args[0])));
        String bootstrap = settings.getProperty("bootstrap.servers");
        SparkSession.Builder builder = SparkSession.builder().master("local[2]");
        settings.forEach((key, value) -> builder.config((String) key, (String) value));
        SparkSession spark = builder.getOrCreate();
        Dataset<Row> words = spark.readStream().format("kafka")
                .option("kafka.bootstrap.servers", bootstrap)
                .option("kafka.isolation.level", "read_committed")
                .option("subscribe", "paths")
                .option("startingOffsets", "earliest")
                .load()
                .selectExpr("partition", "offset", "posexplode(split(string(value), '/'))")
                .selectExpr("concat_ws('\t', col, partition, offset, pos) AS value");
        words.writeStream().queryName("files").format("text").start(settings.getProperty("files"));
        words.writeStream().queryName("topic").format("kafka")
                .option("kafka.bootstrap.servers", bootstrap)
                .option("topic", "words")
                .start();
        spark.streams().awaitAnyTermination();
    }
}
