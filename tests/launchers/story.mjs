// The story of launchers.py, with KafkaJS.

import { once } from "node:events";
import { existsSync } from "node:fs";
import { createRequire } from "node:module";

import { startCluster } from "../../sim/launchers/ottla-cluster.mjs";

const { Kafka, logLevel } = createRequire(`${process.env.NODE_CLIENT_MODULES}/`)("kafkajs");

async function look(states) {
  console.log(`nodes: ${states}`);
  await once(process.stdin, "data");
}

await startCluster({ settings: { "num.partitions": "few" } }).catch((error) =>
  console.log(`a wrong setting is named: ${error.message.includes("num.partitions")}`),
);

const cluster = await startCluster({ nodes: 3, topics: { orders: 2 } });
const retry = { retries: 1000, initialRetryTime: 100, maxRetryTime: 300 };
const kafka = new Kafka({ brokers: cluster.bootstrap.split(","), logLevel: logLevel.NOTHING, retry });

async function write(value) {
  const producer = kafka.producer();
  await producer.connect();
  await producer.send({ topic: "orders", messages: [{ value, partition: 1 }] });
  await producer.disconnect();
}

await write("before");
await cluster.kill(1);
await look("running running");
await write("without 1");
await cluster.restart(1);
cluster.pause(2);
await look("T running running");
cluster.resume(2);
await look("running running running");
await write("after");
const consumer = kafka.consumer({ groupId: "readers", maxWaitTimeInMs: 100 });
await consumer.connect();
await consumer.subscribe({ topic: "orders", fromBeginning: true });
// This producer is not idempotent, so a retry can repeat a value.
const values = new Set();
await new Promise((done) =>
  consumer.run({ eachMessage: async ({ message }) => values.add(`${message.value}`).has("after") && done() }),
);
console.log(`read: ${[...values].join(", ")}`);
await consumer.disconnect();
await cluster.close();
console.log(`closed, and the directory exists: ${existsSync(cluster.directory)}`);

const abandoned = await startCluster();
abandoned.pause(1);
await look("T");
