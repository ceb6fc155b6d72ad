// The form that writes records, on one node. Confluent's client for Python writes the originals, and reads the results.

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { long } from "./search.js";
import { OTTLA_BIN, PYTHON, until } from "./site.js";

const SERDES = fileURLToPath(new URL("../schemas/python/client.py", import.meta.url));
/** The files of the subjects. The Protobuf order is not the first message of its file. */
const SCHEMAS = {
  "avro-value": ["order.avsc", JSON.stringify({ type: "record", name: "Order", fields: [{ name: "id", type: "int" }, { name: "by", type: "string" }] })],
  "json-value": ["order.json", JSON.stringify({ type: "object", properties: { id: { type: "integer" }, by: { type: "string" } } })],
  "money.proto": ["money.proto", 'syntax = "proto3"; package shop; message Money { int32 cents = 1; }'],
  "protobuf-value": ["order.proto", 'syntax = "proto3"; package shop; message Draft { string by = 1; int32 id = 2; } message Order { int32 id = 1; string by = 2; }'],
};
const KEYS = Array.from({ length: 12 }, (_, n) => `customer-${n}`);
const LIBRDKAFKA = `import sys, confluent_kafka
producer = confluent_kafka.Producer({"bootstrap.servers": sys.argv[1]})
for key in sys.argv[2:]: producer.produce("keyed", "original", key)
sys.exit(producer.flush())`;

export async function produce(site) {
  const node = await site.serve("--listen=localhost:0 --schemas=127.0.0.1:0");
  await site.ottla("topic create avro json protobuf unnamed binary sums slow -p 1");
  await site.ottla("topic create keyed -p 6");
  await site.open(`http://${node.http}`);
  const { page } = site;
  const ottla = (words, input) => site.ottla(`${words} --schemas ${node.schemas}`, input);
  const registered = {};
  for (const [subject, [file, text]] of Object.entries(SCHEMAS)) {
    writeFileSync(`${site.folder}/${file}`, text);
    await until(() => ottla(`schema register ${subject} ${file}`));
  }
  for (const it of await ottla("schema list")) registered[it.subject] = it;
  const serdes = async (action, kind, input) => (await site.run(PYTHON, ["-B", SERDES, action, node.schemas, kind], input.join("\n"))).trim().split("\n");
  const records = async (topic) => (await site.run(OTTLA_BIN, ["consume", topic, "-o", ":end", "-f", "json"])).trim().split("\n").map((it) => JSON.parse(it));
  const hex = (it) => (it.value == null ? Buffer.from(it.value_base64, "base64") : Buffer.from(it.value)).toString("hex");
  const write = (topic, record) => site.ottla(`produce ${topic} -f json`, JSON.stringify(record));
  const open = async (topic) => {
    await site.visit(`topics/${topic}`);
    await page.getByRole("heading", { name: topic }).waitFor();
    await site.click("Produce");
  };
  const edit = async (topic, place) => {
    await site.visit(`topics/${topic}/records?record=${place}`);
    await site.click("Edit and produce again");
  };

  return {
    async "JSON is written with the topic's schema, and Confluent's deserializers read it"() {
      for (const kind of ["avro", "json", "protobuf"]) {
        const [original] = await serdes("write", kind, ['{"id": 1, "by": "Ann"}']);
        await write(kind, { value_base64: Buffer.from(original, "hex").toString("base64") });
        await open(kind);
        await site.fill({ Value: '{"id": "two", "by": "Müller"}' });
        await site.click("Produce");
        await site.sees("The value does not match schema");
        await site.look(kind);
        await site.fill({ Value: '{"id": 2, "by": "Müller"}' });
        await site.confirm("Produce");
        await edit(kind, "0@0");
        await site.fill({ Value: (await site.field("Value").inputValue()).replace("Ann", "Bob") });
        await site.confirm("Produce");
        await site.click("Close");
        const orders = await serdes("read", kind, (await records(kind)).map(hex));
        assert.deepEqual(orders.map((it) => JSON.parse(it)), [{ id: 1, by: "Ann" }, { id: 2, by: "Müller" }, { id: 1, by: "Bob" }], kind);
      }
    },

    async "integer keys beside Avro values stay integers, and decimals, bytes and times survive an edit"() {
      const fields = [
        { name: "sum", type: ["null", { type: "bytes", logicalType: "decimal", precision: 30, scale: 2 }] },
        { name: "raw", type: "bytes" },
        { name: "at", type: { type: "long", logicalType: "timestamp-millis" } },
        { name: "note", type: "string" },
      ];
      writeFileSync(`${site.folder}/sum.avsc`, JSON.stringify({ type: "record", name: "Sum", fields }));
      await ottla("schema register sums-value sum.avsc");
      // These bytes are also an order with the schema of avro-value.
      const key = (BigInt(registered["avro-value"].id) << 24n) + 0x020241n;
      const value = '{"sum":12345678901234567890.10,"raw":"/wA=","at":"2024-01-31T12:00:00.001Z","note":"a"}';
      await ottla("produce sums -f json --schema sums-value", JSON.stringify({ key_base64: long(key), value }));
      await edit("sums", "0@0");
      await site.fill({ Value: value.replace('"a"', '"b"') });
      await site.confirm("Produce");
      const [original, copy] = (await records("sums")).map(hex);
      assert.equal(copy, original.replace(/61$/, "62"));
      await site.visit(`topics/sums/records?${new URLSearchParams({ filter: `key = ${key} .sum = 12345678901234567890.1` })}`);
      await site.sees("2 found");
      await site.shows("Records", [3], [`${key} int64`, `${key} int64`]);
    },

    async "a topic without a subject is written as its records are, with the schema in a header"() {
      const name = Buffer.from(`01${registered["avro-value"].guid.replaceAll("-", "")}`, "hex").toString("base64");
      await write("unnamed", { value: "\x02\x06Ann", headers: [{ key: "__value_schema_id", value_base64: name }] });
      await open("unnamed");
      await site.fill({ Value: '{"id": 2, "by": "Bob"}' });
      await site.confirm("Produce");
      await edit("unnamed", "0@0");
      await site.fill({ Value: '{"id": 3, "by": "Cy"}' });
      await site.confirm("Produce");
      const [original, ...copies] = await records("unnamed");
      assert.deepEqual(copies.map((it) => [it.value, it.headers]), [["\x04\x06Bob", original.headers], ["\x06\x04Cy", original.headers]]);
    },

    async "a schema that cannot be fetched makes the user choose"() {
      await write("unnamed", { value: "\0\0\0\0\x63\x02\x06Ann" });
      await open("unnamed");
      await site.sees("The newest value seems to have a schema");
      assert.equal(await site.field("Value format").evaluate((it) => it.validity.valueMissing), true);
      await site.click("Cancel");
    },

    async "a key stays in the partition that librdkafka has chosen"() {
      await site.run(PYTHON, ["-c", LIBRDKAFKA, site.env.OTTLA_BOOTSTRAP, ...KEYS]);
      const originals = await records("keyed");
      await site.ottla("topic create java -p 6");
      await site.ottla("produce java -f json", KEYS.map((key) => JSON.stringify({ key, value: "" })).join("\n"));
      const java = await records("java");
      const moved = originals.filter((it) => java.some(({ key, partition }) => key === it.key && partition !== it.partition));
      const [first, other] = [moved[0], moved.find((it) => it.partition !== moved[0].partition)];
      await edit("keyed", `${first.partition}@${first.offset}`);
      await site.fill({ Value: "edited" });
      await site.look("edit");
      const onTop = page.locator(":popover-open", { hasText: `Written to partition ${first.partition}` });
      await Promise.all([onTop.waitFor(), site.confirm("Produce")]);
      await site.look("edited");
      await site.click("Edit and produce again");
      await site.fill({ Key: other.key, Value: "another key" });
      await site.confirm("Produce");
      await open("keyed");
      await site.fill({ Key: first.key, Value: "new" });
      await site.confirm("Produce");
      const written = Object.fromEntries((await records("keyed")).map((it) => [it.value, it.partition]));
      assert.deepEqual([written.edited, written["another key"], written.new], [first.partition, other.partition, first.partition]);
    },

    async "integers, bytes, nulls and repeated headers keep their bytes"() {
      const headers = [{ key: "h", value: "1" }, { key: "h", value: null }, { key: "h", value_base64: long(-5n) }, { key: "b", value_base64: "/w==" }, { key: "e", value: "" }];
      await write("binary", { key_base64: long(9007199254740993n), value: "a\r\nb", headers });
      await edit("binary", "0@0");
      await site.look("binary");
      await site.confirm("Produce");
      await open("binary");
      await site.fill({ Key: "1.5", "Value format": "integer", Value: "-9223372036854775808" });
      await site.click("Produce");
      await site.sees("The key is no integer");
      await site.fill({ Key: "9007199254740993" });
      await site.confirm("Produce");
      const [original, copy, fresh] = await records("binary");
      assert.deepEqual({ ...copy, offset: 0, timestamp: original.timestamp }, original);
      assert.deepEqual([fresh.key, fresh.key_base64, fresh.value_base64], [original.key, original.key_base64, long(-(2n ** 63n))]);
    },

    async "a form that is cancelled while it waits says that the record may still be written"() {
      await open("slow");
      await site.fill({ Value: "late" });
      await site.scope().getByRole("button", { name: "Produce" }).click({ trial: true });
      node.child.kill("SIGSTOP");
      await site.click("Produce");
      await site.click("Cancel");
      await site.sees("The record is on its way, and may still be written");
      await site.look("waiting");
      await site.confirm("Cancel");
      await Promise.all([site.sees("Written to partition 0 at offset 0"), node.child.kill("SIGCONT")]);
    },
  };
}
