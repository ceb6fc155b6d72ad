// A cluster of Ottla for a test. Copy this file. It needs Linux, and `ottla` on the PATH or in OTTLA_BIN.
//
//   const cluster = await startCluster({ nodes: 3, topics: { orders: 6 } });
//   const kafka = new Kafka({ brokers: cluster.bootstrap.split(",") });
//   await cluster.kill(1);
//   await cluster.restart(1);
//   await cluster.close();

import { spawn } from "node:child_process";
import { once } from "node:events";
import { closeSync, mkdtempSync, openSync, readFileSync, statSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";

const PATIENCE_MS = 60_000;

// These make a small cluster start and fail over quickly.
const SETTINGS = {
  "broker.heartbeat.interval.ms": 500,
  "broker.session.timeout.ms": 3000,
  "cluster.id": "b3R0bGEtbGF1bmNoZXIAAA",
  "controller.quorum.election.backoff.max.ms": 250,
  "controller.quorum.election.timeout.ms": 250,
  "group.initial.rebalance.delay.ms": 0,
  "offsets.topic.num.partitions": 1,
  "ottla.disk.direct": false,
  "ottla.disk.reserve.bytes": 0,
  "ottla.http.listener": "off",
  "replica.lag.time.max.ms": 5000,
  "transaction.state.log.num.partitions": 1,
};

// Reads lines with the ids of the running nodes. Its input ends with this process, however that ends.
const JANITOR = `trap '' HUP INT TERM
while read -r line; do pids=$line; done
if [ -n "$pids" ]; then kill -KILL $pids; sleep 1; fi
rm -rf "$0"`;

/** Starts the nodes 1, 2, and so on, and creates `topics` (name: partitions). `settings` have Kafka's names. */
export async function startCluster({ nodes = 1, topics = {}, settings = {} } = {}) {
  if (!(nodes >= 1 && nodes <= 254)) throw new RangeError("a cluster has 1 to 254 nodes");
  // While we hold this port of 127.0.0.1, no other cluster gets it. The nodes use it on other addresses.
  const reservation = createServer().listen(0, "127.0.0.1").unref();
  await once(reservation, "listening");
  const { port } = reservation.address();
  const ids = Array.from({ length: nodes }, (_, index) => index + 1);
  const address = (id) => `127.0.1.${id}:${port}`;
  const voters = ids.map((id) => `${id}@${address(id)}`).join(",");
  const all = Object.entries({ ...SETTINGS, "controller.quorum.voters": voters, ...settings });
  const directory = mkdtempSync(join(tmpdir(), "ottla-"));
  const janitor = spawn("sh", ["-c", JANITOR, directory], { stdio: ["pipe", "ignore", "ignore"], detached: true });
  const janitorEnded = once(janitor, "exit");
  // A cluster that nobody closes must not keep this process alive.
  janitor.unref();
  const processes = new Map();

  function tellJanitor() {
    if (janitor.stdin.writable) janitor.stdin.write(`${[...processes.values()].map((it) => it.pid).join(" ")}\n`);
  }

  async function run(name, words) {
    // The program would read these variables as settings.
    const env = Object.fromEntries(Object.entries(process.env).filter(([key]) => !/^(OTTLA|KAFKA)_/.test(key)));
    const files = [openSync(join(directory, `${name}.out`), "w"), openSync(join(directory, `${name}.log`), "a")];
    const child = spawn(process.env.OTTLA_BIN || "ottla", words, { env, stdio: ["ignore", ...files] });
    files.forEach((file) => closeSync(file));
    await once(child, "spawn");
    return child;
  }

  function error(name, what) {
    const lines = readFileSync(join(directory, `${name}.log`), "utf8").split("\n");
    return new Error([`${what}:`, ...lines.slice(-20)].join("\n"));
  }

  function running(id) {
    if (!ids.includes(id)) throw new RangeError(`the cluster has no node ${id}`);
    return processes.get(id);
  }

  function signal(id, name) {
    if (!running(id)?.kill(name)) throw new Error(`node ${id} does not run`);
  }

  /** Ends nodes at once, as a crash does. Their data stay. */
  async function kill(...chosen) {
    for (const id of chosen) {
      const child = running(id);
      if (!child) continue;
      child.ref();
      child.kill("SIGKILL");
      await once(child, "exit");
    }
  }

  /** Kills nodes that still run, and starts them. Waits until they serve, which needs a majority. */
  async function restart(...chosen) {
    await kill(...chosen);
    for (const id of chosen) {
      const own = [`--node-id=${id}`, `--listen=${address(id)}`, `--data=${join(directory, `node-${id}`)}`];
      const child = await run(`node-${id}`, ["serve", ...own, ...all.map(([key, value]) => `-X${key}=${value}`)]);
      child.unref();
      child.on("exit", () => {
        processes.delete(id);
        tellJanitor();
      });
      processes.set(id, child);
      tellJanitor();
    }
    const deadline = Date.now() + PATIENCE_MS;
    // A node prints one line, when it is ready.
    const isStarting = (id) => statSync(join(directory, `node-${id}.out`)).size === 0;
    while (chosen.some(isStarting)) {
      const failed = chosen.find((id) => isStarting(id) && (!running(id) || Date.now() > deadline));
      if (failed) throw error(`node-${failed}`, `node ${failed} did not get ready`);
      await sleep(5);
    }
  }

  /** Ends the nodes and deletes their data. */
  async function close() {
    await kill(...ids);
    janitor.ref();
    janitor.stdin.end();
    await janitorEnded;
    reservation.close();
  }

  const bootstrap = ids.map(address).join(",");
  try {
    await restart(...ids);
    for (const [topic, partitions] of Object.entries(topics)) {
      const options = [`--partitions=${partitions}`, `--timeout=${PATIENCE_MS}ms`, `--bootstrap=${bootstrap}`];
      const [code] = await once(await run("topic", ["topic", "create", topic, ...options]), "exit");
      if (code !== 0) throw error("topic", `cannot create the topic ${topic}`);
    }
  } catch (failure) {
    await close();
    throw failure;
  }
  return {
    bootstrap,
    /** It has the data and the log of each node. */
    directory,
    kill,
    restart,
    /** Makes a node stand still. Its connections stay open, and get no answers. */
    pause: (id) => signal(id, "SIGSTOP"),
    resume: (id) => signal(id, "SIGCONT"),
    close,
  };
}
