// The record browser on one node: what a search finds, and what it says about the records that it cannot show.

import assert from "node:assert/strict";
import { once } from "node:events";
import { lines } from "./shop.js";
import { until } from "./site.js";

const VALUE = 4;
/** Noon in Berlin, which is an hour ahead of UTC in winter. */
const NOON_MS = Date.parse("2024-01-31T11:00:00Z");

/** @param {bigint} number */
export function long(number) {
  const bytes = Buffer.alloc(8);
  bytes.writeBigInt64BE(number);
  return bytes.toString("base64");
}

export async function search(site) {
  const node = await site.serve("--listen=localhost:0 --schemas=127.0.0.1:0 -Xlog.retention.ms=-1");
  await site.ottla("topic create parcels counts readings ledger clicks -p 1");
  await site.open(`http://${node.http}`, { timezoneId: "Europe/Berlin" });
  const { page } = site;
  const write = (topic, records) => site.ottla(`produce ${topic} -f json`, lines(records.length, (n) => records[n]));
  const find = async (text) => {
    await site.fill({ "Search records": text });
    await page.keyboard.press("Enter");
  };
  /** Waits for the keys of a search that has run to its end. */
  const finds = async (text, keys) => {
    await find(text);
    await until(() => assert.equal(new URLSearchParams(page.url().split("?")[1]).get("filter"), text));
    await page.getByRole("status").getByText(`${keys.length} found`).waitFor();
    await site.shows("Records", [3], keys);
  };
  const listens = () => page.getByRole("img", { name: "Listening" }).waitFor();

  return {
    async "a search compares values, and not their spelling"() {
      await write("parcels", [
        { key: "c-1", value: String.raw`{"id": "o-1", "tracking": "9400111899223197503550", "name": "M\u00fcller", "items": [{"sku": "s0"}, {"sku": "s1"}]}` },
        { key: "c-10", value: '{"id": 1234, "tracking": "9400111899223197503551", "name": "Müller", "http.status": 500}' },
        { key: "c-2", value: '{"id": "o-10", "tracking": 9400111899223197503549, "name": "Miller", "sum": 1.50}' },
      ]);
      await site.visit("topics/parcels/records?order=oldest");
      // Neighbours have different results, so that no search can pass with the rows of the one before.
      await finds(".tracking = 9400111899223197503550", ["c-1"]);
      await finds(".tracking < 9400111899223197503550", ["c-2"]);
      await finds("MÜLLER", ["c-1", "c-10"]);
      assert.deepEqual(await page.locator("mark").allTextContents(), ["Müller", "Müller"]);
      await finds(".id = 'o-1'", ["c-1"]);
      await finds('.id = "1234"', ["c-10"]);
      await finds("key = c-1", ["c-1"]);
      await finds(".http.status = 500", ["c-10"]);
      await finds(".items[].sku = s1", ["c-1"]);
      await finds(".sum = 1.5", ["c-2"]);
      await finds("value.id==1234", ["c-10"]);
      await finds(".name = Müller", ["c-1", "c-10"]);
      await site.click("How to search");
      await site.look("values");
      await site.click("How to search");
    },

    async "a term that cannot mean what it seems to is refused or explained"() {
      for (const [text, answer] of [["name = Miller", "a field begins with a dot"], ["c-1 or c-2", "in capitals"], [".sum > 1,000", "write a number"], [".id = o-*", "wildcard"], [".name = Ann Miller", "two things"]]) {
        await find(text);
        await site.sees(answer);
      }
      await write("parcels", [{ key: "note", value: "no JSON" }]);
      await find(".Name = Miller");
      await site.sees("No record that was compared has the field .Name");
      await site.sees("Some records have no fields to compare");
      await site.look("no-field");
    },

    async "integers of 8 bytes are shown and found"() {
      const keys = [42n, -7n, 9007199254740993n, 1700000000000n];
      await write("counts", keys.map((it, n) => ({ key_base64: long(it), value_base64: long(BigInt(n)), headers: [{ key: "at", value_base64: long(it + 1n) }] })));
      await site.visit("topics/counts/records?order=oldest");
      await site.shows("Records", [3, VALUE], keys.map((it, n) => `${it} int64 ${n} int64`));
      await site.look("integers");
      await finds("key = 9007199254740993", ["9007199254740993 int64"]);
      await finds("key < 0", ["-7 int64"]);
      await finds("header.at = 43", ["42 int64"]);
      await finds("value > 2", ["1700000000000 int64"]);
      await site.click("Offset 3 of partition 0", "link");
      await site.click("Hex");
      await site.sees("00 00 01 8b cf e5 68 00");
      assert.equal(await page.getByText("Not decoded").count(), 0);
      await site.look("integer");
      await site.click("Close");
    },

    async "a range of times has a zone, and all records of its times"() {
      const at = (key, seconds) => ({ key, value: "", timestamp: NOON_MS + 1000 * seconds });
      const newer = Array.from({ length: 10_100 }, () => at("newer", 600));
      await write("readings", [at("before", 0), at("first", 1), at("older", 0), at("second", 5), at("last", 9.5), ...newer, at("late", 2), at("after", 10)]);
      await site.visit("topics/readings");
      await site.sees("Time (Europe/Berlin)");
      await site.fill({ Range: "times" });
      await site.fill({ From: "2024-01-31T12:00:01", To: "2024-01-31T12:00:09" });
      await site.shows("Records", [3], ["last", "second", "first", "late"]);
      await site.click("Oldest");
      await site.shows("Records", [3], ["first", "second", "last", "late"]);
      await site.table("Records", (rows) => assert.equal(rows[0][0], "2024-01-31 12:00:01.000"));
      await site.look("times");
      await site.fill({ "Time zone": "UTC" });
      await site.table("Records", (rows) => assert.equal(rows[0][0], "2024-01-31 11:00:01.000"));
      assert.equal(await site.field("From").inputValue(), "2024-01-31T11:00:01");
      await site.fill({ From: "2024-01-31T11:00:11" });
      await site.sees("The range ends before it starts");
    },

    async "the fields of a range always say what the rows are"() {
      await site.fill({ From: "2024-01-31T11:00:05" });
      await site.shows("Records", [3], ["second", "last"]);
      await site.fill({ From: "2024-01-31T11:00:06" });
      await site.shows("Records", [3], ["last"]);
      await page.goBack();
      await site.shows("Records", [3], ["second", "last"]);
      assert.equal(await site.field("From").inputValue(), "2024-01-31T11:00:05");
      await site.field("To").press("Backspace");
      await site.sees("A time is not complete");
      await site.shows("Records", [3], []);
      await site.look("half-filled");
      await site.fill({ Range: "offsets" });
      await site.fill({ From: "1", To: "2" });
      await page.keyboard.press("Enter");
      await site.shows("Records", [3], ["first", "older"]);
      await site.fill({ Range: "times" });
      await site.field("From").pressSequentially("01");
      await site.sees("A time is not complete");
    },

    async "a link says that its record was trimmed"() {
      await site.ottla("topic trim readings --before 4 --yes");
      await site.visit("topics/readings/records?partition=0&order=oldest&from=1&to=4");
      await site.sees("The records before offset 4 of partition 0 were deleted");
      await site.shows("Records", [3], ["last"]);
      await site.visit("topics/readings/records?record=0@1");
      await site.sees("The record at offset 1 of readings-0 was deleted");
      await site.sees("all records before offset 4");
      await site.look("trimmed");
      await site.visit("topics/readings/records?record=0@20000");
      await site.sees("does not exist");
      await site.click("Close");
    },

    async "the records of aborted and open transactions are hidden or marked"() {
      const has = (value, ...options) => until(() => site.ottla([`consume ledger -o :end --filter .value=="${value}"`, ...options].join(" ")));
      const begin = async (value) => {
        const writer = site.start(`produce ledger --txn ${value} --txn-timeout 15m`);
        writer.stdin.write(`${value}\n`);
        await has(value, "--read-uncommitted");
        return writer;
      };
      await site.ottla("produce ledger --txn kept", "kept\n");
      const undone = await begin("undone");
      undone.kill("SIGINT");
      await once(undone, "exit");
      await site.ottla("produce ledger", "plain\n");
      await has("plain");
      await begin("pending");
      await site.visit("topics/ledger/records?order=oldest");
      await site.shows("Records", [VALUE], ["kept", "plain"]);
      await site.sees("An open transaction hides the records");
      await site.click("Only committed", "checkbox");
      await site.shows("Records", [VALUE], ["kept", "Abortedundone", "plain", "Openpending"]);
      await site.look("transactions");
      await page.getByRole("row", { name: "undone" }).click();
      await site.sees("Its transaction was aborted");
      await site.look("aborted");
      await site.click("Close");
    },

    async "a live tail shows a whole burst, and the records of a new partition"() {
      const shows = (count) => site.table("Records", (rows) => assert.equal(new Set(rows.map((it) => it[VALUE])).size, count));
      await site.ottla("produce clicks", "old\n");
      await site.visit("topics/clicks/records?order=live");
      await listens();
      await site.ottla("produce clicks", lines(100, (n) => n));
      await shows(100);
      await site.ottla("topic add-partitions clicks --to 2");
      await site.ottla("produce clicks -p 1", "new\n");
      await shows(101);
      await site.click("Pause");
      await site.ottla("topic add-partitions clicks --to 3");
      await site.ottla("produce clicks -p 2", "while paused\n");
      await site.click("Resume");
      await shows(102);
      assert.equal(await page.getByText("skipped").count(), 0);
    },
  };
}
