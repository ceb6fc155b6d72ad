// The screens, `ottla cluster health` and `ottla doctor` tell the same truth when something is stuck, frozen or dead.

import assert from "node:assert/strict";
import { fileURLToPath } from "node:url";
import { lines } from "./shop.js";
import { OTTLA_BIN, PYTHON, until } from "./site.js";

const script = (name) => fileURLToPath(new URL(name, import.meta.url));
const ofYesterday = (count) => lines(count, (n) => ({ value: `${n}`, timestamp: Date.now() - 86_400_000 }));

/** The exit code and the JSON of a command that may fail. */
export async function outcome(site, words) {
  const { code, out } = await site.run("bash", ["-c", '"$0" "$@"; echo $?', OTTLA_BIN, ...words.split(" "), "--timeout=60s", "--output=json"])
    .then((text) => text.match(/^(?<out>.*\n)(?<code>\d+)\n$/s).groups);
  return [Number(code), JSON.parse(out)];
}

/** Waits until a figure of the screen has this text. */
function figure(site, name, expected) {
  const value = site.page.locator(".figures > div").filter({ has: site.page.getByText(name, { exact: true }) }).locator("dd");
  return until(async () => assert.match(await value.textContent(), expected));
}

/** On one node. */
export async function health(site) {
  const node = await site.serve("--listen=127.0.0.1:0 -Xtransaction.partition.verification.enable=false -Xgroup.initial.rebalance.delay.ms=0");
  await site.ottla("topic create orders ledger -p 1");
  await site.open(`http://${node.http}`);
  /** Waits until `cluster health` is ok, and has these findings. */
  const finds = (expected) => until(async () => {
    const [code, { status, findings }] = await outcome(site, "cluster health --wait");
    assert.deepEqual([code, status, findings.map((it) => [it.severity, it.part, it.subject])], [0, "ok", expected]);
  });

  return {
    async "a consumer that has never committed is behind"() {
      await site.sees("Healthy");
      await site.sees("No group is behind");
      await site.ottla("produce orders -f json", ofYesterday(40));
      const consumer = site.spawn(PYTHON, [script("stall.py"), node.listeners[0], "stuck", "orders"]);
      await site.sees("The nodes are well, but 1 group needs attention");
      await site.sees("The group stuck has never committed in orders-0");
      await until(async () => assert.deepEqual(await site.page.locator(".ranking").last().locator("li").allTextContents(), ["stuck40"]));
      await site.look("overview-stuck");
      await finds([["late", "groups", "stuck"]]);
      await site.click("stuck", "link");
      await figure(site, "Lag", /^40/);
      await site.sees("all records of 1 partition");
      await site.look("group-stuck");
      await site.visit("groups");
      await site.shows("Groups", [0, 4], ["stuck 40"]);
      consumer.stdin.end();
      await site.visit("overview");
      await site.sees("Healthy");
    },

    async "the marker behind the last transaction does not make a group late"() {
      await site.ottla("produce ledger -f json --txn books", ofYesterday(3));
      await site.ottla("group seek billing --topic ledger --to 3 --yes");
      await finds([]);
    },

    async "a hanging transaction shows in the overview, and the blocked group names it"() {
      site.start("consume ledger -g billing");
      await site.run("python3", ["-B", script("hang.py"), node.listeners[0], "ledger"]);
      await site.ottla("produce ledger", "a\nb\n");
      await site.sees("wait for 1 hanging transaction: ledger-0");
      await site.sees("The group billing cannot read committed records from offset 4 of ledger-0");
      await site.look("overview-blocked");
      await finds([["stalled", "transactions", null], ["late", "groups", "billing"]]);
      const [code, checks] = await outcome(site, "doctor cluster");
      assert.deepEqual([code, checks.filter((it) => it.status === "failed").map((it) => it.check)], [1, ["transactions"]]);
      await site.click("billing", "link");
      await site.sees("A hanging transaction of producer 999999 blocks this group");
      await site.sees("cannot read 3 records of ledger-0, from offset 4 on");
      await site.look("group-blocked");

      const { findings } = await site.ottla("cluster health");
      await site.ottla(`${findings[0].next.match(/`ottla (txn abort.*?)`/)[1]} --yes`);
      await site.page.getByText("hanging transaction").waitFor({ state: "detached" });
      site.start("produce ledger --txn import-7 --txn-timeout 15m").stdin.write("undone\n");
      await site.sees("The open transaction of import-7 holds this group back");
    },

    async "the screens of a frozen node say that they are stale"() {
      const notice = site.page.getByText("This screen is stale");
      for (const [place, text] of [["overview", "Healthy"], ["topics/orders/records?order=live", "In sync"]]) {
        await site.visit(place);
        await site.sees(text);
        node.child.kill("SIGSTOP");
        await notice.waitFor();
        await site.page.getByText("Healthy").waitFor({ state: "detached" });
        await site.look(`stale-${place.split("/")[0]}`);
        node.child.kill("SIGCONT");
        await notice.waitFor({ state: "detached" });
      }
    },
  };
}

/** On three nodes, which die one by one. */
export async function outages(site) {
  const cluster = await site.serve("--nodes=3 --listen=localhost:0");
  site.env.OTTLA_BOOTSTRAP = cluster.nodes[0].address;
  await site.ottla("topic create orders -p 12");
  await site.ottla("topic create lone -p 3 -r 1");
  await site.ottla("produce orders", "a\nb\n");
  await until(() => site.ottla("group seek billing --topic orders --to start --yes"));
  await until(() => site.ottla("group seek lonely --topic lone --to start --yes"));
  await site.ottla("cluster health --wait");
  await site.open(`http://${cluster.nodes[0].http}`);
  const { page } = site;
  const showsNodes = (...states) => site.shows("Nodes", [1], states);

  return {
    async "with one node dead, the lists have what is known, and say what is not"() {
      await site.sees("Healthy");
      site.killNode(3);
      await site.sees("Node 3 does not answer, or is not ready yet");
      await showsNodes("Active", "Active", "Fenced");
      await figure(site, "Brokers", /^2of 3/);
      await figure(site, "Without a leader", /^1$/);
      await site.sees("The lag of some groups is unknown: lonely");
      await site.look("overview-one-dead");
      await site.visit("groups");
      await site.shows("Groups", [0, 4], ["billing 2", "lonely –"]);
      await site.look("groups-one-dead");
      await site.visit("groups/lonely");
      await figure(site, "Lag", /^–/);
      await site.visit("topics");
      await site.shows("Topics", [0, 1, 4], ["lone 1 without a leader –", "orders 12 under-replicated 2"]);
    },

    async "the timeline has one line for that node, and its span and filter in the URL"() {
      await site.visit("timeline");
      await site.table("Changes", (rows) => {
        const [[, of, change, details]] = rows.filter((it) => it[1] !== "Controller");
        assert.deepEqual([of, change], ["Node 3", "Fenced"]);
        assert.match(details, /^Active → fenced · Left the ISR of \d\d partitions · \d+ new leaders · 1 without a leader$/);
        assert.deepEqual(rows.filter((it) => ["ISR shrank", "New leader", "No leader"].includes(it[2])), []);
      });
      await site.look("timeline-one-dead");
      await site.fill({ "Each partition": true });
      await site.table("Changes", (rows) => assert.ok(rows.length > 12));
      await site.click("1 h");
      await site.field("Filter changes").pressSequentially("lone- no leader");
      await page.reload();
      await site.shows("Changes", [2], ["No leader"]);
      assert.equal(await site.field("Filter changes").inputValue(), "lone- no leader");
      assert.equal(await page.getByRole("button", { pressed: true }).textContent(), "1 h");
      await page.getByRole("link", { name: "Timeline" }).click();
      await until(async () => assert.equal(await site.field("Filter changes").inputValue(), ""));
    },

    async "with two nodes dead, they are named, and nothing looks well"() {
      await site.visit("overview");
      site.killNode(2);
      await site.sees("No active controller answers");
      await site.sees("Node 2 does not answer");
      await showsNodes("Active", "No answer", "Fenced");
      await figure(site, "Brokers", /^1of 3/);
      await until(async () => assert.ok(Number(await page.locator(".figures dd").last().textContent()) > 1));
      await site.sees("The lag of some groups is unknown");
      await site.sees("The rates of some topics are unknown");
      await site.look("overview-two-dead");
      const { status, findings } = JSON.parse(await site.run("bash", ["-c", '! "$0" cluster health --output=json', OTTLA_BIN]));
      assert.deepEqual([status, findings.filter((it) => /^node \d/.test(it.what)).map((it) => it.what[5])], ["broken", ["2", "3"]]);

      await site.visit("nodes");
      await site.shows("Disks", [0], ["Node 1"]);
      await site.look("nodes-two-dead");
      await site.visit("timeline");
      await site.sees("Node 1 knows no active controller");
      await site.table("Changes", (rows) => assert.deepEqual(rows[0].slice(1, 3), ["Controller", "No controller"]));
      await page.locator('.lane [title^="Unknown without a controller"]').first().waitFor();
      await site.look("timeline-two-dead");
      await site.visit("topics");
      await site.shows("Topics", [0, 1], ["lone 1 without a leader", "orders Unknown"]);
      await site.look("topics-two-dead");
    },
  };
}
