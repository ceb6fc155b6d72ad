// An action does what its dialog has shown, whatever happens while the dialog is open. One node without logins.

import assert from "node:assert/strict";
import { once } from "node:events";
import { fileURLToPath } from "node:url";
import { lines } from "./shop.js";
import { PYTHON, request, until } from "./site.js";

const HOUR_MS = 3_600_000;

export async function actions(site) {
  const node = await site.serve("--listen=localhost:0 -Xgroup.initial.rebalance.delay.ms=0");
  // Its offset from UTC is not a whole number of hours.
  await site.open(`http://${node.http}`, { timezoneId: "Asia/Kolkata" });
  const { page } = site;
  const localTime = (ms) => new Date(ms + 5.5 * HOUR_MS).toISOString().slice(0, 16);
  const python = (file, name) => site.spawn(PYTHON, [fileURLToPath(new URL(file, import.meta.url)), site.env.OTTLA_BOOTSTRAP, name]);
  /** Writes so many records to each partition. */
  const produce = (topic, count, partitions = 1, timestamp = undefined) =>
    site.ottla(`produce ${topic} -f json`, lines(count * partitions, (n) => ({ partition: n % partitions, value: "x", timestamp })));
  const committed = async () => (await site.ottla("group describe billing"))[0].partitions.map((it) => it.committed);
  const offsets = async (topic) => (await site.ottla(`topic offsets ${topic}`)).map((it) => `${it.start}..${it.end}`);
  const configs = async (topic) => (await site.ottla(`topic describe ${topic}`))[0].configs;
  const stop = (child) => (child.kill("SIGINT"), once(child, "exit"));
  const isDisabled = (name) => site.scope().getByRole("button", { name, exact: true }).isDisabled();
  const recreate = async (topic) => {
    await site.ottla(`topic delete ${topic} --yes`);
    await site.ottla(`topic create ${topic}`);
  };
  /** Keeps the screen from seeing that a topic is gone for a moment, which would close its dialog. Then it waits until the screen has the new topic. */
  const recreateUnseen = async (topic) => {
    await page.route("**/api/v1/{topic,settings}?*", (route) => route.abort());
    await recreate(topic);
    await page.unrouteAll();
    await page.waitForResponse((it) => it.url().includes("/api/v1/topic?") && it.ok());
  };

  return {
    async "members with the same client id are told apart"() {
      await site.ottla("topic create orders -p 2");
      await produce("orders", 10, 2);
      const consumers = [0, 1].map(() => site.start("consume orders -g billing -o start --client-id rdkafka"));
      await site.visit("groups/billing");
      const members = await site.table("Members", (rows) => {
        assert.deepEqual(rows.map((it) => `${it[5]} ${it[6]}`).sort(), ["orders: 0 0", "orders: 1 0"]);
        return rows.toSorted((a, b) => a[5].localeCompare(b[5])).map((it) => `${it[0]} ${it[1]}`);
      });
      assert.notEqual(members[0], members[1]);
      await site.shows("Partitions", [2], members);
      await page.locator('table[aria-label="Members"]').scrollIntoViewIfNeeded();
      await site.look("members");
      await Promise.all(consumers.map(stop));
    },

    async "a shift starts where the group is when it is confirmed"() {
      const consumer = site.start("consume orders -g billing");
      await site.table("Members", (rows) => assert.equal(rows.length, 1));
      await site.click("Reset offsets");
      await site.fill({ "Move to": "shift", Records: "-1" });
      await site.shows("Preview", [2, 3], ["10 9", "10 9"]);
      assert.ok(await isDisabled("Set offsets"));
      await produce("orders", 90, 2);
      await until(async () => assert.deepEqual(await committed(), [100, 100]));
      await stop(consumer);
      await site.shows("Preview", [2, 3], ["100 99", "100 99"]);
      await site.ottla("group seek billing --to 50 --yes");
      await site.confirm("Set offsets");
      assert.deepEqual(await committed(), [49, 49]);
    },

    async "a reset reads no more again, and skips no more, than it has shown"() {
      await site.click("Reset offsets");
      await site.sees("will read 98 records again");
      await site.ottla("group seek billing --to 80 --yes");
      await site.refuses("Set offsets", "from 98 to 160");
      assert.deepEqual(await committed(), [80, 80]);
      await site.sees("will read 160 records again");
      await site.look("reset-refused");
      await site.fill({ "Move to": "end" });
      await site.sees("skip 40");
      await produce("orders", 20, 2, Date.now() + HOUR_MS / 2);
      await site.confirm("Set offsets");
      assert.deepEqual(await committed(), [100, 100]);
    },

    async "one partition is reset, also to a time in the browser's zone"() {
      await site.click("Reset offsets");
      await site.fill({ Partitions: "orders:1" });
      await site.shows("Preview", [1, 3], ["1 0"]);
      await site.confirm("Set offsets");
      assert.deepEqual(await committed(), [100, 0]);
      await site.click("Reset offsets");
      await site.fill({ Partitions: "orders:1", "Move to": "time", Time: localTime(Date.now() + HOUR_MS / 12) });
      await site.shows("Preview", [1, 3], ["1 100"]);
      await site.look("reset-partition");
      await site.confirm("Set offsets");
      assert.deepEqual(await committed(), [100, 100]);
    },

    async "a group that has worked since the plan is not deleted"() {
      await site.click("Delete");
      await site.sees("deleted with 2 committed offsets");
      await site.ottla("group seek billing --to end --yes");
      await site.refuses("Delete group", "have changed since the plan");
      assert.deepEqual(await committed(), [120, 120]);
      await site.confirm("Delete group");
      assert.deepEqual(await site.ottla("group list"), []);
    },

    async "an abort does not hit the next transaction"() {
      await site.ottla("topic create ledger");
      const writer = python("turns.py", "ledger");
      const write = async (value) => {
        writer.stdin.write(`${value}\n`);
        await until(async () => assert.equal((await site.ottla("txn producers ledger"))[0]?.open_from, 2 * value));
      };
      await write(0);
      await site.visit("transactions");
      await site.click("Abort");
      await site.sees("at most 1 record in 1 partition");
      await write(1);
      await site.refuses("Abort transaction", "This transaction has ended");
      await site.look("abort-ended");
      // A fenced producer could not commit.
      await write(2);
      await site.click("Cancel");
      await page.reload();
      await site.click("Abort");
      await site.confirm("Abort transaction");
      await site.shows("Transactions", [1], ["Empty"]);
    },

    async "old records are deleted, and those that arrive meanwhile stay"() {
      await site.visit("topics/orders/partitions");
      await site.click("Delete records");
      await site.fill({ Records: "offset", Partition: "1", Offset: "30" });
      await site.sees("This deletes 30 records");
      await site.confirm("Delete records");
      assert.deepEqual(await offsets("orders"), ["0..120", "30..120"]);
      await site.click("Delete records");
      await site.fill({ Time: localTime(Date.now() + HOUR_MS / 12) });
      await site.shows("Preview", [0, 3], ["0 100", "1 70"]);
      await site.look("trim");
      await site.fill({ Records: "all" });
      await site.sees("This deletes 210 records");
      await produce("orders", 5, 2);
      await site.confirm("Delete records");
      assert.deepEqual(await offsets("orders"), ["120..125", "120..125"]);
    },

    async "a reset to the start stays within the records that are left"() {
      await site.ottla("group seek billing --to end --topic orders --yes");
      await site.visit("groups/billing");
      await site.click("Reset offsets");
      await site.shows("Preview", [3], ["120", "120"]);
      await site.ottla("topic trim orders --partition 0 --before 122 --yes");
      await site.confirm("Set offsets");
      assert.deepEqual(await committed(), [122, 120]);
    },

    async "what cannot be deleted is refused before it is confirmed"() {
      await site.ottla("topic create _schemas profiles -c cleanup.policy=compact");
      for (const [topic, why] of [["_schemas", "belongs to the schema registry"], ["__consumer_offsets", "all groups lose their committed offsets"]]) {
        await site.visit(`topics/${topic}/partitions`);
        await page.getByRole("heading", { name: topic }).waitFor();
        await site.click("Delete");
        await site.sees(why);
        await site.fill({ "Type the name of the topic": topic });
        assert.ok(await isDisabled("Delete topic"));
        await site.look("delete-needed");
        await site.click("Cancel");
      }
      await site.click("Add partitions");
      await site.refuses("Add", "would look for it in other partitions");
      await site.click("Cancel");
      await site.visit("topics/profiles/partitions");
      await page.getByRole("heading", { name: "profiles" }).waitFor();
      await site.click("Delete records");
      await site.fill({ Records: "all" });
      await site.sees("is only compacted");
      await site.click("Cancel");
    },

    async "a topic that has grown is deleted only with consent to that"() {
      await site.ottla("topic create drafts");
      await site.visit("topics/drafts/partitions");
      await page.getByRole("heading", { name: "drafts" }).waitFor();
      await site.click("Delete");
      await site.sees("deleted with 0 records");
      await site.fill({ "Type the name of the topic": "drafts" });
      await produce("drafts", 7);
      await site.refuses("Delete topic", "from 0 to 7");
      await site.fill({ "Go ahead even if this grows further": true });
      await site.look("delete-grown");
      await produce("drafts", 1);
      await site.confirm("Delete topic");
      assert.ok((await site.ottla("topic list")).every((it) => it.topic !== "drafts"));
    },

    async "no dialog turns to a topic that was created again"() {
      await site.ottla("topic create drafts");
      for (const [tab, button, values, verb] of [
        ["partitions", "Delete", { "Type the name of the topic": "drafts" }, "Delete topic"],
        ["partitions", "Delete records", { Records: "all" }, "Delete records"],
        ["partitions", "Add partitions", {}, "Add"],
        ["records", "Produce", { Value: "late" }, "Produce"],
        ["settings", "Change retention.ms", { Value: "30d" }, "Save"],
      ]) {
        await produce("drafts", 1);
        await site.visit(`topics/drafts/${tab}`);
        await page.reload();
        await site.click(button);
        await site.fill(values);
        await until(async () => assert.ok(!(await isDisabled(verb))));
        await recreateUnseen("drafts");
        await produce("drafts", 1);
        await site.refuses(verb, "Topic drafts was deleted and created again");
        await site.click("Cancel");
        assert.deepEqual([await offsets("drafts"), await configs("drafts")], [["0..1"], {}]);
      }
    },

    async "settings take units, and are shown exactly"() {
      await page.reload();
      for (const [key, Value, stored, shown] of [
        ["retention.ms", "3 days", "259200000", "3 days"],
        ["retention.ms", "60h", "216000000", "60 hours"],
        ["retention.ms", "1.5d", "129600000", "36 hours"],
        ["retention.bytes", "1GB", "1000000000", "1 GB"],
      ]) {
        await site.click(`Change ${key}`);
        await site.fill({ Value });
        await site.confirm("Save");
        await site.table("Settings", (rows) => assert.ok(rows.some((it) => it[1] === stored + shown)));
        assert.equal((await configs("drafts"))[key], stored);
      }
      await site.look("settings");
      await site.click("Change retention.ms");
      await site.ottla("topic alter drafts --set retention.ms=-1");
      await site.refuses("Save", "was set to -1 meanwhile");
      await site.click("Cancel");
      assert.deepEqual(await configs("drafts"), { "retention.bytes": "1000000000", "retention.ms": "-1" });
    },

    async "a tiny retention asks first, even in an empty topic"() {
      await site.visit("topics");
      await site.click("Create topic");
      await site.click("Add a setting");
      await site.fill({ Name: "brief", "Key of setting 1": "retention.ms", "Value of setting 1": "7" });
      await site.refuses("Create", "7ms after it is written");
      await site.click("Cancel");
      await site.fill({ "Value of setting 1": "7 days" });
      await site.confirm("Create");
      await site.click("Settings", "link");
      await site.click("Change retention.ms");
      await site.fill({ Value: "7" });
      await site.refuses("Save", "7ms after it is written");
      await site.look("retention-tiny");
      await produce("brief", 3);
      await site.refuses("Save anyway", "from 0 to 3");
      assert.deepEqual(await configs("brief"), { "retention.ms": "604800000" });
      await site.confirm("Save anyway");
      assert.deepEqual(await configs("brief"), { "retention.ms": "7" });
    },

    async "the filter of the topics is in the URL"() {
      await site.visit("topics");
      await site.field("Filter topics").pressSequentially("offs");
      await site.fill({ "Internal topics": true });
      await page.reload();
      await site.shows("Topics", [0], ["__consumer_offsets"]);
      await site.click("__consumer_offsets", "link");
      await page.getByRole("heading", { name: "__consumer_offsets" }).waitFor();
      await page.goBack();
      await site.shows("Topics", [0], ["__consumer_offsets"]);
      await page.getByRole("link", { name: "Topics", exact: true }).click();
      await site.table("Topics", (rows) => assert.ok(rows.some((it) => it[0] === "orders")));
    },

    async "a share group leads to its dead letters, their originals, and their redrive"() {
      await site.ottla("topic create mails");
      await site.ottla("topic create dlq.mails -c errors.deadletterqueue.group.enable=true");
      await site.ottla("config set --group mails errors.deadletterqueue.topic.name=dlq.mails share.record.lock.duration.ms=60s");
      await site.ottla("group share seek mails --to start --topic mails --yes");
      await site.ottla("produce mails", "good\nbad\nslow\n");
      const worker = python("hold.py", "mails");
      await site.visit("groups/mails");
      await site.shows("Dead letters", [2, 3, 4, 5], ["mails Offset rejected by client. 1 mails-0, offset 1"]);
      await site.look("letters");
      // This is the release of a row that was delayed when it was shown.
      const body = { group: "mails", topic: "mails", partition: 0, offsets: [2, 2], member: null, deliveries: 0 };
      const release = await request(`${site.origin}/api/v1/group/release`, { body, headers: { "X-Ottla-Token": "none" } });
      assert.match(release.text, /have been delivered again/);
      worker.stdin.end();
      await site.click("mails-0, offset 1", "link");
      await site.scope().getByText("bad", { exact: true }).waitFor();
      await page.goBack();
      await site.click("Redrive");
      await site.shows("Preview", [0, 1, 2], ["mails 0 1"]);
      await site.look("redrive");
      await site.confirm("Move letters");
      await site.sees("No dead letters");
      assert.deepEqual([await offsets("mails"), await offsets("dlq.mails")], [["0..4"], ["1..1"]]);
      assert.equal((await site.ottla("consume mails -o 3 -n 1")).value, "bad");
    },
  };
}
