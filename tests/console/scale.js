// 10,000 topics and a million records. Times are printed, and decide nothing.

import assert from "node:assert/strict";
import { once } from "node:events";
import http from "node:http";
import { request, until } from "./site.js";

const TOPICS = 10_000;
const RECORDS = 1_000_000;
const SEARCHES_MAX = 8;
const headers = { "X-Ottla-Token": "none" };

async function timed(work) {
  const began = performance.now();
  await work();
  return `${Math.round(performance.now() - began)} ms`;
}

export async function scale(site) {
  const node = await site.serve("--listen=localhost:0");
  await site.ottla("topic create clicks -p 8");
  const click = (_, n) => `{"click":${n},"page":"/products/${n % 977}","agent":"${n === 1234 ? "Lynx" : "Firefox"}","session":"s-${n % 50_021}"}\n`;
  await site.ottla("produce clicks", Array.from({ length: RECORDS }, click).join(""));
  await site.open(`http://${node.http}`);

  return {
    async "one record in a million is found"() {
      const newest = await timed(async () => {
        await site.visit("topics/clicks");
        await site.sees("999,950 more");
      });
      const all = await timed(async () => {
        await site.visit("topics/clicks/records?filter=lynx");
        // A slow machine needs several requests.
        await until(async () => {
          if (await site.page.getByRole("button", { name: "Search on" }).isVisible()) await site.click("Search on");
          assert.ok(await site.page.getByRole("status").getByText("1 found in 1,000,000").isVisible());
        });
      });
      await site.table("Records", (rows) => assert.deepEqual(rows.map((it) => JSON.parse(it[4]).click), [1234]));
      return `newest page ${newest}, whole search ${all}`;
    },

    async "searches are limited, and a closed one gives its place back"() {
      const body = { topic: "clicks", order: "live", limit: 1 };
      const open = async () => {
        const sent = http.request(`${site.origin}/api/v1/search`, { method: "POST", headers, agent: false }).end(JSON.stringify(body));
        return (await once(sent, "response"))[0].on("error", () => {});
      };
      await until(async () => {
        const tails = await Promise.all(Array.from({ length: SEARCHES_MAX + 1 }, open));
        const served = tails.filter((it) => it.statusCode === 200);
        served[0]?.destroy();
        const next = await request(`${site.origin}/api/v1/search`, { body: { ...body, order: "newest" }, headers });
        tails.forEach((it) => it.destroy());
        assert.deepEqual([served.length, next.status], [SEARCHES_MAX, 200]);
      });
    },

    async "10,000 topics are listed, filtered and sorted"() {
      for (let first = 0; first < TOPICS; first += 2000) {
        await site.ottla(`topic create ${Array.from({ length: 2000 }, (_, n) => `tenant-${first + n}`).join(" ")}`);
      }
      await site.ottla("produce tenant-9999", "the last one is open\n");
      const listed = await timed(async () => {
        await site.visit("topics");
        await site.sees("1–50 of 10,001");
      });
      await site.look("topics");
      const filtered = await timed(async () => {
        await site.fill({ "Filter topics": "nt-777" });
        await site.table("Topics", (rows) => assert.equal(rows.length, 11));
      });
      await site.fill({ "Filter topics": "" });
      await site.click("Records");
      await site.table("Topics", (rows) => assert.deepEqual(rows.slice(0, 2).map((it) => [it[0], it[4]]), [["clicks", "1,000,000"], ["tenant-9999", "1"]]));
      return `list ${listed}, filter ${filtered}`;
    },
  };
}
