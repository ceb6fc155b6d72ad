// The screen of links.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:net";
import { fileURLToPath } from "node:url";
import { outcome } from "./health.js";
import { until } from "./site.js";

const KAFKA = fileURLToPath(new URL("../peers/kafka.sh", import.meta.url));

/** Kafka takes a port and the next one. They are below those of outgoing connections. */
function twoFreePorts() {
  return until(async () => {
    const first = 12_000 + Math.floor(Math.random() * 18_000);
    for (const port of [first, first + 1]) {
      const server = createServer().listen(port, "127.0.0.1");
      await once(server, "listening");
      await once(server.close(), "close");
    }
    return first;
  });
}

/** Returns its address, and a function that kills it. */
async function startKafka(site) {
  const [folder, port] = [`${site.folder}/kafka`, await twoFreePorts()];
  const kill = () => execFileSync("bash", [KAFKA, "stop", folder]);
  process.once("exit", kill);
  // The site's variables lack KAFKA_LIBS.
  execFileSync("bash", [KAFKA, "start", folder, String(port)], { env: { ...process.env, EXTRA: "offsets.topic.num.partitions=1" } });
  return [`127.0.0.1:${port}`, kill];
}

export async function links(site) {
  const source = await site.serve("--listen=127.0.0.1:0", "source");
  const [address] = source.listeners;
  await site.ottla("topic create orders payments -p 2");
  await site.ottla("produce orders", "an order\n");
  await until(() => site.ottla("group seek billing --topic orders --to end --yes"));
  const node = await site.serve("--listen=127.0.0.1:0");
  await site.ottla(`link create old --source ${address} --topics .*`);
  await site.ottla("link status old --wait");
  await until(() => site.ottla("link promote old payments"));
  let killKafka;

  return {
    async "a link shows what remains to be moved, its lockouts, and what the source has deleted"() {
      await site.open(`http://${node.http}`);
      await site.page.getByRole("link", { name: "Links" }).click();
      await site.shows("Topics of old", [0, 1, 2], ["orders copying 0", "payments promoted 0"]);
      await site.shows("Groups of old", [0, 1], ["billing held"]);
      await site.shows("Lockouts of old", [0, 1, 2], ["payments topic seal"]);
      await site.ottla(`topic delete orders --yes --bootstrap ${address}`);
      await site.sees("The source has deleted the topic");
      await site.look("links");
      [source, node].forEach((it) => it.child.kill("SIGKILL"));
    },

    async "a cluster's first link, from Apache Kafka, appears in a console that is open"() {
      const [kafka, kill] = await startKafka(site);
      killKafka = kill;
      await site.ottla(`topic create clicks --bootstrap ${kafka}`);
      await site.ottla(`produce clicks --bootstrap ${kafka}`, "a click\n");
      await site.open(`http://${(await site.serve("--listen=127.0.0.1:0", "new")).http}`);
      await site.sees("Healthy");
      await site.visit("links");
      await site.sees("No links");
      await site.ottla(`link create kafka --source ${kafka} --topics clicks`);
      await site.shows("Topics of kafka", [0, 1, 2], ["clicks copying 0"]);
      await site.page.getByRole("link", { name: "Links" }).waitFor();
    },

    async "a stopped source shows in the overview, and its lag is unknown"() {
      await site.visit("overview");
      await site.sees("Healthy");
      killKafka();
      await site.sees("The nodes are well, but 1 link needs attention");
      await site.sees("The link kafka: 1 partition (clicks-0) not copied");
      await site.look("overview-link");
      const [[healthCode, { findings }], [doctorCode]] = [await outcome(site, "cluster health --wait"), await outcome(site, "doctor cluster")];
      assert.deepEqual([healthCode, findings[0].severity, findings[0].subject, doctorCode], [0, "stalled", "kafka", 1]);
      await site.click("kafka", "link");
      await site.shows("Topics of kafka", [0, 1, 2], ["clicks not copied –"]);
      await site.look("links-stopped");
    },
  };
}
