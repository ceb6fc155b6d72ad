// A group member that uses kafkajs. See ../groups.py for the command line and the output.
'use strict';

const fs = require('fs');
const { Kafka, logLevel } = require('kafkajs');

const [bootstrap, groupId, topic, name] = process.argv.slice(2);
const kafka = new Kafka({ clientId: name, brokers: [bootstrap], logLevel: logLevel.NOTHING });
const consumer = kafka.consumer({ groupId, heartbeatInterval: 300, maxWaitTimeInMs: 300 });
const report = (event, numbers) => fs.writeSync(1, `${name} ${event} ${numbers.join(' ')}\n`);

let owned = [];
let isLeaving = false;
consumer.on(consumer.events.GROUP_JOIN, ({ payload }) => {
  owned = payload.memberAssignment[topic] || [];
  if (!isLeaving) report('assigned', owned);
});
consumer.on(consumer.events.REBALANCING, () => report('revoked', owned));
consumer.on(consumer.events.CRASH, ({ payload }) => {
  console.error(payload.error);
  if (!payload.restart) process.exit(1);
});
process.on('SIGTERM', async () => {
  // kafkajs has no event before it leaves. The stories send no records meanwhile.
  isLeaving = true;
  report('revoked', owned);
  await consumer.disconnect();
  process.exit(0);
});

async function main() {
  await consumer.connect();
  await consumer.subscribe({ topics: [topic], fromBeginning: true });
  await consumer.run({ eachMessage: async ({ partition, message }) => report('read', [partition, message.offset]) });
}

main();
