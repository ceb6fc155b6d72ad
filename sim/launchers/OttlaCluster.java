import java.io.File;
import java.io.IOException;
import java.lang.ProcessBuilder.Redirect;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.concurrent.ConcurrentHashMap;
import java.util.stream.Collectors;
import java.util.stream.IntStream;

/**
 * A cluster of Ottla for a test. Copy this file, and add your package. It needs Java 17, Linux with setsid, and
 * {@code ottla} on the PATH or in OTTLA_BIN.
 *
 * <pre>{@code
 * try (var cluster = new OttlaCluster(3, Map.of("orders", 6), Map.of())) {
 *     properties.put("bootstrap.servers", cluster.bootstrap());
 *     cluster.kill(1);
 *     cluster.restart(1);
 * }
 * }</pre>
 */
public final class OttlaCluster implements AutoCloseable {
    private static final long PATIENCE_S = 60;

    /** These make a small cluster start and fail over quickly. */
    private static final Map<String, String> SETTINGS = Map.ofEntries(
            Map.entry("broker.heartbeat.interval.ms", "500"),
            Map.entry("broker.session.timeout.ms", "3000"),
            Map.entry("cluster.id", "b3R0bGEtbGF1bmNoZXIAAA"),
            Map.entry("controller.quorum.election.backoff.max.ms", "250"),
            Map.entry("controller.quorum.election.timeout.ms", "250"),
            Map.entry("group.initial.rebalance.delay.ms", "0"),
            Map.entry("offsets.topic.num.partitions", "1"),
            Map.entry("ottla.disk.direct", "false"),
            Map.entry("ottla.disk.reserve.bytes", "0"),
            Map.entry("ottla.http.listener", "off"),
            Map.entry("replica.lag.time.max.ms", "5000"),
            Map.entry("transaction.state.log.num.partitions", "1"));

    /** Reads lines with the ids of the running nodes. Its input ends with this process, however that ends. */
    private static final String JANITOR = """
            trap '' HUP INT TERM
            while read -r line; do pids=$line; done
            if [ -n "$pids" ]; then kill -KILL $pids; sleep 1; fi
            rm -rf "$0"
            """;

    private final int[] ids;
    private final Map<String, String> settings = new TreeMap<>(SETTINGS);
    private final Map<Integer, Process> processes = new ConcurrentHashMap<>();
    /** While we hold this port of 127.0.0.1, no other cluster gets it. The nodes use it on other addresses. */
    private final ServerSocket reservation;
    private final Path directory;
    private final Process janitor;

    /** Starts the nodes 1, 2, and so on, and creates the topics (name to partitions). Settings have Kafka's names. */
    public OttlaCluster(int nodes, Map<String, Integer> topics, Map<String, String> settings)
            throws IOException, InterruptedException {
        if (nodes < 1 || nodes > 254) throw new IllegalArgumentException("a cluster has 1 to 254 nodes");
        ids = IntStream.rangeClosed(1, nodes).toArray();
        reservation = new ServerSocket(0, 1, InetAddress.getByName("127.0.0.1"));
        var voters = IntStream.of(ids).mapToObj(id -> id + "@" + address(id));
        this.settings.put("controller.quorum.voters", voters.collect(Collectors.joining(",")));
        this.settings.putAll(settings);
        directory = Files.createTempDirectory("ottla-");
        // In a session of its own, it outlives a signal to our process group, as from `timeout`.
        janitor = new ProcessBuilder("setsid", "sh", "-c", JANITOR, directory.toString())
                .redirectOutput(Redirect.DISCARD).redirectError(Redirect.DISCARD).start();
        try {
            restart(ids);
            for (var topic : topics.entrySet()) {
                var words = List.of("topic", "create", topic.getKey(), "--partitions=" + topic.getValue(),
                        "--timeout=" + PATIENCE_S + "s", "--bootstrap=" + bootstrap());
                if (run("topic", words).waitFor() != 0) throw error("topic", "cannot create the topic " + topic.getKey());
            }
        } catch (IOException | InterruptedException | RuntimeException failure) {
            close();
            throw failure;
        }
    }

    /** The value for {@code bootstrap.servers}. */
    public String bootstrap() {
        return IntStream.of(ids).mapToObj(this::address).collect(Collectors.joining(","));
    }

    /** It has the data and the log of each node. */
    public Path directory() {
        return directory;
    }

    /** Ends nodes at once, as a crash does. Their data stay. */
    public void kill(int... nodes) {
        for (int id : nodes) {
            var process = running(id);
            if (process != null) process.destroyForcibly().onExit().join();
        }
        tellJanitor();
    }

    /** Kills nodes that still run, and starts them. Waits until they serve, which needs a majority. */
    public void restart(int... nodes) throws IOException, InterruptedException {
        kill(nodes);
        for (int id : nodes) {
            var words = new ArrayList<>(List.of("serve", "--node-id=" + id, "--listen=" + address(id),
                    "--data=" + directory.resolve("node-" + id)));
            settings.forEach((key, value) -> words.add("-X" + key + "=" + value));
            var process = run("node-" + id, words);
            processes.put(id, process);
            process.onExit().thenRun(this::tellJanitor);
            tellJanitor();
        }
        long deadline = System.nanoTime() + PATIENCE_S * 1_000_000_000;
        int[] waiting = nodes;
        while (waiting.length > 0) {
            Thread.sleep(5);
            // A node prints one line, when it is ready.
            waiting = IntStream.of(waiting).filter(id -> file("node-" + id + ".out").length() == 0).toArray();
            for (int id : waiting) {
                if (running(id) == null || System.nanoTime() - deadline > 0) {
                    throw error("node-" + id, "node " + id + " did not get ready");
                }
            }
        }
    }

    /** Makes a node stand still. Its connections stay open, and get no answers. */
    public void pause(int node) throws IOException, InterruptedException {
        signal(node, "STOP");
    }

    public void resume(int node) throws IOException, InterruptedException {
        signal(node, "CONT");
    }

    /** Ends the nodes and deletes their data. */
    @Override
    public void close() throws IOException {
        kill(ids);
        janitor.getOutputStream().close();
        janitor.onExit().join();
        reservation.close();
    }

    private String address(int id) {
        return "127.0.1." + id + ":" + reservation.getLocalPort();
    }

    private File file(String name) {
        return directory.resolve(name).toFile();
    }

    private Process run(String name, List<String> words) throws IOException {
        var builder = new ProcessBuilder(System.getenv().getOrDefault("OTTLA_BIN", "ottla"));
        builder.command().addAll(words);
        // The program would read these variables as settings.
        builder.environment().keySet().removeIf(key -> key.startsWith("OTTLA_") || key.startsWith("KAFKA_"));
        return builder.redirectOutput(file(name + ".out")).redirectError(Redirect.appendTo(file(name + ".log"))).start();
    }

    private IOException error(String name, String what) throws IOException {
        var lines = Files.readAllLines(directory.resolve(name + ".log"));
        return new IOException(what + ":\n" + String.join("\n", lines.subList(Math.max(0, lines.size() - 20), lines.size())));
    }

    private Process running(int id) {
        if (id < 1 || id > ids.length) throw new IllegalArgumentException("the cluster has no node " + id);
        var process = processes.get(id);
        return process != null && process.isAlive() ? process : null;
    }

    private void signal(int id, String name) throws IOException, InterruptedException {
        var process = running(id);
        if (process == null || new ProcessBuilder("sh", "-c", "kill -" + name + " " + process.pid()).start().waitFor() != 0) {
            throw new IllegalStateException("node " + id + " does not run");
        }
    }

    private synchronized void tellJanitor() {
        var pids = processes.values().stream().filter(Process::isAlive).map(it -> Long.toString(it.pid()));
        try {
            janitor.getOutputStream().write((pids.collect(Collectors.joining(" ")) + "\n").getBytes());
            janitor.getOutputStream().flush();
        } catch (IOException closed) {
            // The cluster is closed, so no node runs.
        }
    }
}
