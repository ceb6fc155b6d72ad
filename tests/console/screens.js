// Every screen, on three nodes without logins. What the browser changes is checked with the command line.

import assert from "node:assert/strict";
import { once } from "node:events";
import { connect } from "node:net";
import { fileURLToPath } from "node:url";
import { lines, OPENED_MS, openShop, order, ORDERS } from "./shop.js";
import { PYTHON, request, until } from "./site.js";

const range = (from, count, step = 1) => Array.from({ length: count }, (_, at) => from + at * step);

export async function screens(site) {
  const settings = "-Xtransaction.partition.verification.enable=false -Xgroup.share.max.record.lock.duration.ms=3600000";
  const cluster = await site.serve(`--nodes=3 --listen=localhost:0 ${settings}`);
  await site.open(`http://${cluster.nodes[0].http}`);
  const { page } = site;
  /** Waits until the record browser shows these orders. */
  const showsOrders = (expected) => site.table("Records", (rows) => assert.deepEqual(rows.map((it) => JSON.parse(it[4]).order), expected));
  const search = async (text) => {
    await site.fill({ "Search records": text });
    await page.keyboard.press("Enter");
  };
  /** Waits until the dialog, or else the screen, has these highlights. */
  const marks = (expected) => until(async () => assert.deepEqual(await site.scope().locator("mark").allTextContents(), expected));
  const committed = async (group) => (await site.ottla(`group describe ${group}`))[0].partitions.map((it) => it.committed);

  return {
    async "an empty cluster"() {
      await site.sees("Healthy: all nodes run");
      await site.shows("Nodes", [0, 1], ["Node 1 Active", "Node 2 Active", "Node 3 Active"]);
      for (const [place, text] of [["topics", "No topics yet"], ["groups", "No groups yet"], ["transactions", "No transactions yet"], ["nowhere", "no such screen"]]) {
        await site.visit(place);
        await site.sees(text);
      }
      await site.visit("topics");
      await site.look("topics-empty");
      await openShop(site);
    },

    async "nodes, versions, connections, disks and settings"() {
      await site.visit("nodes");
      await site.shows("Disks", [0, 2], ["Node 1 Online", "Node 2 Online", "Node 3 Online"]);
      const { version } = (await request(`http://${cluster.nodes[0].http}/api/v1/session`, {})).json();
      await site.shows("Nodes", [0, 4], [1, 2, 3].map((it) => `Node ${it} ${version}`));
      await site.look("nodes");
      // The browser is at node 1, which must ask node 2 for these.
      const [host, port] = cluster.nodes[1].address.split(":");
      const idle = Array.from({ length: 200 }, () => connect(port, host));
      await Promise.all(idle.map((it) => once(it, "connect")));
      await site.click("Node 2", "link");
      await site.sees(`Version ${version}`);
      await site.table("Connections", (rows) => assert.ok(rows.some((it) => Number(it[1]) >= idle.length)));
      idle.forEach((it) => it.destroy());
      await page.reload();
      await site.table("Connections", (rows) => assert.ok(rows.some((it) => Number(it[1]) < 200 && Number(it[2].replace(",", "")) >= 200)));
      await site.fill({ "Filter settings": "node.id" });
      await site.shows("Settings", [1, 2], ["2 Configuration"]);
      await site.fill({ "Filter settings": "log.retention" });
      await site.look("node");
    },

    async "a topic is created, changed and deleted"() {
      await site.visit("topics");
      await site.shows("Topics", [0, 2, 3, 4], ["customers 1 3 3", "orders 3 3 1,200", "payments 3 3 0"]);
      await site.look("topics");
      await site.click("Create topic");
      await site.click("Add a setting");
      await site.fill({ Name: "returns", Partitions: "2", Replicas: "9", "Key of setting 1": "retention.ms", "Value of setting 1": "2d" });
      await site.click("Create");
      await site.sees("INVALID_REPLICATION_FACTOR");
      await site.look("topic-create");
      await site.fill({ Replicas: "2" });
      await site.confirm("Create");
      await site.sees("This topic has no records");
      const described = async (check) => until(async () => check((await site.ottla("topic describe returns"))[0]));
      await described((it) => assert.deepEqual([it.partitions.length, it.replication_factor, it.configs], [2, 2, { "retention.ms": "172800000" }]));

      await site.click("Settings", "link");
      await site.click("Change cleanup.policy");
      await site.fill({ Value: "sometimes" });
      await site.click("Save");
      await site.sees("INVALID_CONFIG");
      await site.look("setting-change");
      await site.fill({ Value: "compact" });
      await site.confirm("Save");
      await site.look("topic-settings");
      await site.click("Change retention.ms");
      await site.confirm("Reset to default");
      await described((it) => assert.deepEqual(it.configs, { "cleanup.policy": "compact" }));

      await site.click("Partitions", "link");
      await site.click("Add partitions");
      await site.confirm("Add");
      await site.shows("Partitions", [0, 3], ["0 2 of 2", "1 2 of 2", "2 2 of 2"]);

      await site.click("Delete");
      assert.ok(await page.getByRole("button", { name: "Delete topic" }).isDisabled());
      await site.fill({ "Type the name of the topic": "returns" });
      await site.confirm("Delete topic");
      await site.shows("Topics", [0], ["customers", "orders", "payments"]);
      await site.visit("topics/ordres");
      await site.sees("Topic ordres does not exist");
      await site.look("topic-missing");
    },

    async "records come in order, from any place"() {
      await site.visit("topics/orders");
      await showsOrders(range(ORDERS - 1, 50, -1));
      await site.look("records");
      await site.click("Load more");
      await showsOrders(range(ORDERS - 1, 100, -1));
      await site.click("Oldest");
      await showsOrders(range(0, 50));
      const time = new Date(OPENED_MS + 601_000).toISOString().slice(0, 19);
      await site.fill({ Range: "times" });
      await site.fill({ From: time });
      await showsOrders(range(601, 50));
      await site.click("Newest");
      await showsOrders(range(ORDERS - 1, 50, -1));
      await site.fill({ From: "", To: time });
      await showsOrders(range(601, 50, -1));
      await site.fill({ Partition: "1" });
      await showsOrders(range(601, 50, -3));
      await site.fill({ Range: "offsets" });
      await site.fill({ To: "9" });
      await page.keyboard.press("Tab");
      await showsOrders(range(28, 10, -3));
    },

    async "pages of a search have each match once"() {
      const refunded = range(0, ORDERS / 10, 10);
      for (const [direction, expected] of [["oldest", refunded], ["newest", refunded.toReversed()]]) {
        const body = { topic: "orders", order: direction, filter: "refunded", limit: 7 };
        const found = [];
        for (let last = {}; last.end !== "done"; ) {
          const { text } = await request(`${site.origin}/api/v1/search`, { body: { ...body, cursor: last.cursor }, headers: { "X-Ottla-Token": "none" } });
          for (last of text.trim().split("\n").map((it) => JSON.parse(it))) found.push(...last.records.map((it) => JSON.parse(it.value.text).order));
        }
        assert.deepEqual(found, expected);
      }
    },

    async "the node filters records"() {
      await site.visit("topics/orders");
      await search('header:t777x');
      await showsOrders([777]);
      await site.sees("1 found in 1,200");
      await site.shows("Records", [5], ["trace-id: t777x"]);
      await marks(["t777x"]);
      await search("REFUNDED .amount > 400 -.city = Prague");
      const isWanted = ({ status, amount, city }) => status === "refunded" && amount > 400 && city !== "Prague";
      const expected = range(ORDERS - 1, ORDERS, -1).filter((n) => isWanted(order(n).value));
      await showsOrders(expected);
      await page.reload();
      await showsOrders(expected);
      await site.click("How to search");
      await site.look("search");
      await page.locator("tbody tr").first().click();
      await site.sees(`t${expected[0]}x`);
      await site.look("record");
      await page.keyboard.press("Escape");
      await search(".amount");
      await site.sees("needs a comparison");
      await search("nothing-like-this");
      await site.sees("No record matches");
    },

    async "a search has OR, NOT and parentheses, and shows what has matched"() {
      await site.visit("topics/orders/records?order=oldest");
      await search("(.order = 10 OR .order = 11 OR .order = 12) NOT (refunded OR merano)");
      await showsOrders([12]);
      await marks(["12"]);
      await search(".order < 3 (PAID OR key=customer-0)");
      await showsOrders([0, 1, 2]);
      await marks(["customer-0", "0", "1", "paid", "2", "paid"]);
      await site.look("search-marks");
      await site.click("Offset 0 of partition 1", "link");
      await marks(["1", "paid"]);
      await site.look("record-marks");
      await site.click("Close");
      await search("paid OR");
      await site.sees("lacks a term after OR");
      await search("(paid");
      await site.sees("is not closed");

      await site.ottla("topic create notes");
      await site.ottla("produce notes", `${"😀 ".repeat(500)}this OR <b>that</b>\nthis\n`);
      await site.visit("topics/notes");
      await search('"OR" "<b>that"');
      await site.shows("Records", [4], ["…😀 😀 😀 this OR <b>that</b>"]);
      await marks(["OR", "<b>that"]);
      await site.click("Offset 0 of partition 0", "link");
      await marks(["OR", "<b>that"]);
      assert.equal(await page.locator("main b, dialog b").count(), 0);
      await site.ottla("topic delete notes --yes");
    },

    async "internal topics are decoded, and searched in that form"() {
      await site.visit("topics/__consumer_offsets/records?order=oldest");
      await search("key:billing .offset = 100");
      await site.table("Records", (rows) => assert.deepEqual(
        rows.map((it) => [JSON.parse(it[3]).type, JSON.parse(it[3]).partition, JSON.parse(it[4]).offset]).sort(),
        [0, 1, 2].map((it) => ["OffsetCommit", it, 100]),
      ));
      await site.look("records-internal");
      await page.locator("tbody tr").first().click();
      await site.sees('"group": "billing"');
      await marks(["billing", "100"]);
      await site.look("record-internal");
      await site.click("Hex");
      await site.sees("00 01 00 07 62 69 6c 6c 69 6e 67");
      await site.click("Close");
    },

    async "markup, bytes, large numbers and tombstones stay what they are"() {
      await site.visit("topics/customers/records?order=oldest");
      await site.shows("Records", [3], ["<img src=x onerror=alert(1)>", "photo", "gone"]);
      await site.table("Records", (rows) => assert.deepEqual([rows[1][4].slice(0, 11), rows[2][4]], ["89 50 4e 47", "null"]));
      await site.click("Offset 0 of partition 0", "link");
      await site.sees('"id": 9007199254740993,');
      await site.click("Close");
      await site.click("Offset 1 of partition 0", "link");
      await site.sees(".PNG");
      await site.look("record-bytes");
      await site.click("Edit and produce again");
      await site.confirm("Produce");
      await site.click("Close");
      await site.table("Records", (rows) => assert.equal(rows[3]?.[4], rows[1][4]));
    },

    async "a live tail shows what is produced"() {
      await site.visit("topics/payments/records?order=live&filter=-skip");
      await page.getByRole("img", { name: "Listening" }).waitFor();
      await site.ottla("produce payments", "skip this\nfirst\n");
      await site.shows("Records", [4], ["first"]);
      await site.click("Produce");
      await site.click("Add a header");
      await site.fill({ Key: "k", Value: '{"ü": 1', "Value format": "json", Partition: "2", "Key of header 1": "by", "Value of header 1": "hand" });
      await site.click("Produce");
      await site.sees("The value is not JSON");
      await site.fill({ Value: '{"ü": 1}' });
      await site.look("produce");
      await site.confirm("Produce");
      await site.shows("Records", [4], ['{"ü": 1}', "first"]);
      const { partition, key, headers } = await site.ottla("consume payments --until-end --filter .key!=null");
      assert.deepEqual([partition, key, headers[0].value], [2, "k", "hand"]);
      await site.click("Pause");
      await site.ottla("produce payments", "while paused\n");
      await site.click("Resume");
      await site.shows("Records", [4], ["while paused", '{"ü": 1}', "first"]);
      await site.look("live");
    },

    async "groups have their lag, now and over time"() {
      // Each node shows the lag of all groups, whichever coordinates them.
      for (const node of cluster.nodes) {
        await until(async () => {
          const groups = (await request(`http://${node.http}/api/v1/groups`, { headers: { "X-Ottla-Token": "none" } })).json();
          assert.deepEqual(groups.map((it) => it.lags.orders), [30, 900]);
        });
      }
      await site.visit("groups");
      await site.shows("Groups", [0, 4], ["audit/eu#1 31", "billing 900"]);
      await site.look("groups");
      await site.click("billing", "link");
      await page.getByRole("img", { name: "Lag over time: orders now 900" }).waitFor();
      await site.click("orders", "link");
      await showsOrders(range(300, 50, 3));
      await site.click("Groups", "link");
      await site.shows("Groups", [0, 4], ["audit/eu#1 30", "billing 900"]);
    },

    async "a lag that leaves out partitions is marked"() {
      await site.ottla("group seek partial --to start --topic orders:0 --topic customers --yes");
      await site.visit("groups");
      await site.shows("Groups", [0, 4], ["audit/eu#1 31", "billing 900", "partial 404+"]);
      await site.sees("A lag with + leaves out partitions");
      await site.look("groups-partial");
      await site.visit("topics/customers/groups");
      await site.shows("Groups", [0, 4], ["audit/eu#1 1", "partial 4"]);
      await site.visit("");
      await site.sees("404+");
      await site.ottla("group delete partial --yes");
    },

    async "a reset shows its plan first"() {
      await site.visit("groups/billing");
      await site.click("Reset offsets");
      await site.fill({ "Move to": "shift", Records: "-40" });
      await site.shows("Preview", [1, 2, 3, 4], ["0 100 60 -40", "1 100 60 -40", "2 100 60 -40"]);
      await site.sees("will read 120 records again");
      await site.look("group-reset");
      assert.deepEqual(await committed("billing"), [100, 100, 100]);
      await site.confirm("Set offsets");
      assert.deepEqual(await committed("billing"), [60, 60, 60]);
      await page.getByRole("img", { name: "orders now 1,020" }).waitFor();

      site.start("consume orders -g billing --client-id invoicer");
      await site.shows("Members", [0, 4], ["invoicer 3"]);
      await site.look("group");
      await site.click("Reset offsets");
      await site.sees("Stop its consumers first");
      await site.click("Cancel");
      const body = { group: "billing", to: "start", rows: [] };
      assert.match((await request(`${site.origin}/api/v1/group/seek`, { body, headers: { "X-Ottla-Token": "none" } })).text, /"status":409.*has 1 member/);

      await site.visit("groups");
      await site.click("audit/eu#1", "link");
      await site.click("Delete");
      await site.confirm("Delete group");
      await site.shows("Groups", [0], ["billing"]);
    },

    async "a share group shows what is in flight, and is released and reset"() {
      await site.ottla("topic create mails");
      await site.ottla("config set --group mails share.record.lock.duration.ms=1h ottla.share.not.before.header=due errors.deadletterqueue.topic.name=dlq.mails");
      await site.ottla("group share seek mails --to start --topic mails --yes");
      const values = ["slow", "slow", "good", "bad", "later"];
      await site.ottla("produce mails -f json", lines(5, (n) => ({ value: values[n], headers: [{ key: "due", value: `${n === 4 ? Date.now() + 86_400_000 : 0}` }] })));
      const worker = site.spawn(PYTHON, [fileURLToPath(new URL("hold.py", import.meta.url)), site.env.OTTLA_BOOTSTRAP, "mails"]);
      await site.visit("groups");
      await site.shows("Groups", [0, 2, 4], ["billing Classic 0", "mails Share 4"]);
      // One node coordinates the group, and the others ask it.
      await until(async () => {
        const ask = (path) => Promise.all(cluster.nodes.map((it) => request(`http://${it.http}/${path}`, { headers: { "X-Ottla-Token": "none" } })));
        assert.deepEqual((await ask("api/v1/groups")).map((it) => it.json()[1].lags.mails), [4, 4, 4]);
        const series = (await ask("metrics")).flatMap((it) => it.text.match(/^kafka_consumergroup_lag\{consumergroup="mails".*/gm) ?? []);
        assert.deepEqual(series, ['kafka_consumergroup_lag{consumergroup="mails",topic="mails",partition="0"} 4']);
      });
      await site.click("mails", "link");
      const inFlight = (...rows) => site.shows("In flight", [2, 3, 4, 7], rows);
      await inFlight("0–1 Acquired sleeper 1", "3 Dead – 1", "4 Delayed – 0");
      await site.table("In flight", (rows) => assert.match(`${rows[0][5]}, ${rows[2][6]}`, /^\d+ \w+, 24 hours$/));
      await site.sees("topic dlq.mails does not exist");
      await site.look("share-group");

      for (const state of ["Delayed", "Acquired"]) {
        await page.getByRole("row", { name: state }).getByRole("button", { name: "Release" }).click();
        if (state === "Acquired") await site.look("share-release");
        await site.confirm("Release records");
      }
      await inFlight("0–1 Available – 1", "3 Dead – 1", "4 Available – 1");
      worker.stdin.end();
      await site.sees("No consumer is running");
      await site.click("Reset offsets");
      await site.fill({ "Move to": "offset", Offset: "4" });
      await site.shows("Preview", [2, 3], ["0 4"]);
      await site.confirm("Set offsets");
      const [{ partitions }] = await site.ottla("group share describe mails");
      assert.deepEqual([partitions[0].start, partitions[0].lag], [4, 1]);
      await site.sees("No record is in flight");
      await site.click("Delete");
      await site.confirm("Delete group");
      await site.shows("Groups", [0], ["billing"]);
    },

    async "open and hanging transactions are aborted"() {
      await site.ottla("topic create ledger");
      const writer = site.start("produce ledger --txn import-7 --txn-timeout 15m");
      writer.stdin.write("undone\n");
      await site.visit("transactions");
      await site.shows("Transactions", [0, 1, 2], ["import-7 Ongoing ledger-0"]);
      await site.look("transactions");
      const [{ leader }] = await site.ottla("cluster partitions list ledger");
      await site.run("python3", ["-B", fileURLToPath(new URL("hang.py", import.meta.url)), cluster.nodes[leader - 1].address, "ledger"]);
      await site.click("Abort");
      await site.confirm("Abort transaction");
      await site.shows("Transactions", [1], ["Empty"]);
      await site.click("Producers", "link");
      await site.sees("From offset");
      await site.look("producers");
      await site.click("Hanging", "link");
      await site.shows("Hanging transactions", [0, 2], ["ledger 999999"]);
      await site.look("hanging");
      await site.click("Abort");
      await site.confirm("Abort transaction");
      await site.sees("No transaction hangs");
      await site.ottla("produce ledger", "done\n");
      await site.visit("topics/ledger");
      await site.shows("Records", [4], ["done"]);
      await site.click("Only committed", "checkbox");
      await site.table("Records", (rows) => assert.deepEqual(rows.map((it) => it[4]).sort(), ["Abortedstray", "Abortedundone", "done"]));
    },

    async "a setting that deletes records asks first"() {
      await site.ottla("topic create drafts");
      await site.ottla("produce drafts", "a\nb\n");
      await site.visit("topics/drafts/settings");
      await site.click("Change retention.ms");
      await site.fill({ Value: "7" });
      await site.click("Save");
      await site.sees("drafts: up to 2 records");
      assert.deepEqual((await site.ottla("topic describe drafts"))[0].configs, {});
      await site.confirm("Delete records");
      await until(async () => assert.deepEqual((await site.ottla("topic describe drafts"))[0].configs, { "retention.ms": "7" }));
      await site.ottla("topic delete drafts --yes");
    },

    async "keys do what the mouse does"() {
      await site.visit("overview");
      await site.sees("Busiest topics");
      await page.keyboard.press("Control+k");
      await site.field("Screen, topic or group").pressSequentially("bil");
      await page.getByRole("option", { name: "billing" }).waitFor();
      await site.look("palette");
      await page.keyboard.press("Enter");
      await page.getByRole("heading", { name: "billing" }).waitFor();
      await site.visit("topics");
      await site.sees("payments");
      await page.keyboard.type("/er");
      await site.shows("Topics", [0], ["customers", "ledger", "orders"]);
      for (const key of ["Tab", "j", "j", "j", "k", "Enter"]) await page.keyboard.press(key);
      await page.getByRole("heading", { name: "ledger" }).waitFor();

      const background = () => page.evaluate(() => getComputedStyle(document.body).backgroundColor);
      const light = await background();
      await page.getByRole("button", { name: "Light or dark" }).press("Enter");
      await page.reload();
      await site.sees("ledger");
      assert.notEqual(await background(), light);
      await page.getByRole("button", { name: "Light or dark" }).press("Enter");
      assert.equal(await background(), light);
    },

    async "a dead node shows in the overview, the partitions and the timeline"() {
      await site.visit("overview");
      const writer = site.start("produce orders -f json");
      const traffic = setInterval(() => writer.stdin.write(lines(5, order)), 100);
      await page.locator(".ranking").getByRole("link", { name: "orders" }).waitFor().finally(() => clearInterval(traffic));
      await site.look("overview");

      const led = (await site.ottla("cluster partitions list orders")).find((it) => it.leader !== 1);
      site.killNode(led.leader);
      await site.sees("Degraded");
      await site.table("Nodes", (rows) => assert.equal(rows[led.leader - 1][1], "Fenced"));
      await site.look("overview-degraded");
      await site.visit("topics/orders/partitions");
      await site.shows("Partitions", [3], ["2 of 3", "2 of 3", "2 of 3"]);
      await site.look("partitions");
      await site.click("Timeline", "link");
      await site.fill({ "Filter changes": `orders-${led.partition} leader` });
      await site.table("Changes", (rows) => assert.ok(rows.some((it) => it[3].startsWith(`Node ${led.leader} → node`))));
      await site.visit("timeline");
      await site.table("Changes", (rows) => assert.ok(rows.some((it) => it[1] === `Node ${led.leader}` && it[2] === "Fenced")));
      await site.look("timeline");

      site.killNode(1);
      await site.sees("The node does not answer");
      await site.look("unreachable");
    },
  };
}
