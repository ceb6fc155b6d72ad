// Uses the pages as a reader would. `viewer.py` writes them, and starts this.

import assert from "node:assert/strict";
import { readFileSync, statSync } from "node:fs";
import { createRequire } from "node:module";
import { pathToFileURL } from "node:url";

const [modules, executablePath, folder] = process.argv.slice(2);
const { chromium } = createRequire(`${modules}/`)("playwright-core");
const browser = await chromium.launch({ executablePath });
const page = await browser.newPage({ viewport: { width: 1440, height: 860 } });
page.setDefaultTimeout(120_000);
const complaints = [];
page.on("pageerror", (error) => complaints.push(error.stack));
page.on("console", (line) => complaints.push(line.text()));
page.on("request", (request) => /^(file|data|blob):/.test(request.url()) || complaints.push(request.url()));

const drawn = () => page.evaluate(() => new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done))));
const selected = () => page.textContent("#event > p");
const count = async () => Number((await page.textContent("#count")).replace(",", ""));
const rows = () => page.locator("#list li p").allTextContents();
const pixels = async () => (await drawn(), page.$eval("#lanes", (canvas) => canvas.toDataURL()));
const shownSeconds = async () => (await drawn(), (await page.getAttribute("body", "data-window")).split(" ").reduce((from, until) => until - from));

const table = () => page.$$eval("#logs tbody tr", (all) => all.map((row) => [...row.cells].map((it) => it.textContent).join("|")));
const fileOf = (name) => `${folder}/${name}.html`;

async function saved(button) {
  const [download] = await Promise.all([page.waitForEvent("download"), page.click(button)]);
  return readFileSync(await download.path(), "latin1");
}

/** What the pointer finds at the time of the selected event, from the top of the lanes to their bottom. */
async function tipsAtSelected() {
  await drawn();
  const time = Number((await page.textContent("#event h2")).split(" ")[1]);
  return page.$eval("#lanes", (canvas, time) => {
    const [from, until] = document.body.dataset.window.split(" ").map(Number);
    const [box, tip, tips] = [canvas.getBoundingClientRect(), document.getElementById("tip"), new Set()];
    // The margins are those of `lanes.js`. Twelve pixels to the right, only bars are in reach.
    const x = 118 + ((time - from) / (until - from)) * (box.width - 144);
    for (const offsetX of [x, x + 12]) {
      for (let offsetY = 0; offsetY < box.height; offsetY += 4) {
        canvas.onpointermove({ offsetX, offsetY });
        if (!tip.hidden) tips.add(`${offsetX === x ? "at" : "bar"} ${tip.textContent}`);
      }
    }
    return [...tips].join("\n");
  }, time);
}

async function open(address) {
  await page.goto("about:blank");
  await page.goto(address);
  await page.waitForSelector("body[data-window]");
}

async function search(text) {
  await page.keyboard.press("/");
  await page.keyboard.insertText(text);
  await page.keyboard.press("Enter");
}

const FAILING = {
  async "it opens on the violation and its faults"() {
    assert.match(await page.textContent("h1"), /V5/);
    assert.match(await selected(), /^Violation: still waiting/);
    const story = (await rows()).join("\n");
    assert.match(story, /is cut off from other nodes for 1800 ms[^]*node-3 is killed[^]*node-2 is gone for good/);
  },
  async "the history has at most twenty lines, and fits on the first screen"() {
    assert.match(await page.textContent("#caption"), /^The history of health/);
    assert.ok((await count()) < 20);
    assert.match((await rows()).join("\n"), /^node-\d appends offsets? .* to metadata: \w+ \(broker \d/m);
    assert.ok(await page.$eval("#list", (list) => list.scrollHeight <= list.clientHeight));
  },
  async "keys go from fault to fault, and the logs follow"() {
    await page.selectOption("#partition", "load-0-0");
    await page.focus("#list");
    await page.keyboard.type("ppp");
    assert.match(await selected(), /^node-3 is killed/);
    assert.doesNotMatch(await page.textContent("#logs tbody"), /down/);
    assert.ok((await page.locator("#logs td.committed").count()) >= 3);
    await page.keyboard.type("nn");
    assert.match(await selected(), /^node-2 is gone for good/);
    await page.keyboard.press("v");
    assert.match(await page.textContent("#logs tbody tr:first-child"), /^node-1.*down/);
  },
  async "a search finds messages, and a response leads to its request"() {
    await search("api=Produce kind=response -error to=producer-0");
    assert.ok((await rows()).every((row) => /^node-\d answers Produce of producer-0$/.test(row)));
    assert.match(await page.textContent("#event pre"), /base_offset: 0/);
    await page.click("#event button:text('Request')");
    assert.match(await selected(), /^producer-0 sends Produce/);
    await search("offset=0 partition=load-0-0");
    assert.equal(await count(), 3);
    await search("epoch>1000");
    assert.match(await page.textContent("#list"), /^No event matches/);
  },
  async "the causes of an event are among those before it"() {
    await search("kind=append partition=load-0-0");
    await page.keyboard.type("jc");
    assert.equal(await count(), 2);
    // The leader's append and the fetch that brings it lead to the append of a follower.
    await page.keyboard.press("w");
    assert.match(await selected(), /^node-\d answers Fetch of node-\d$/);
    assert.match(await page.textContent("#event pre"), /first_offset: 0/);
    await page.keyboard.press("b");
    assert.match(await selected(), /^node-\d appends/);
    // The second machine starts after the first, but has not heard of it.
    await page.keyboard.press("c");
    await search("kind=start");
    await page.keyboard.type("jc");
    assert.equal(await count(), 1);
  },
  async "the address keeps the place"() {
    await search("kind=leader");
    await page.keyboard.press("j");
    const before = [await selected(), await count()];
    await open(page.url());
    assert.deepEqual([await selected(), await count()], before);
  },
  async "the lanes zoom, and change with the theme"() {
    const [seconds, light] = [await shownSeconds(), await pixels()];
    await page.keyboard.press("t");
    assert.notEqual(await pixels(), light);
    await page.keyboard.press("t");
    assert.equal(await pixels(), light);
    await page.keyboard.press("+");
    assert.ok(Math.abs((await shownSeconds()) - seconds / 2) < 0.01);
  },
  async "the events are exported"() {
    await search("kind=fault node=3 killed");
    await page.click("#show-export");
    assert.equal(JSON.parse(await saved("#save-jsonl")).machine, "node-3");
    assert.match(await saved("#save-png"), /^.PNG/);
    await page.keyboard.press("Escape");
    await search("api=Produce");
    await page.click("#show-export");
    const [begin, end] = JSON.parse(await saved("#save-trace")).traceEvents.filter((it) => it.id !== undefined);
    assert.ok(begin.ph === "b" && end.ph === "e" && begin.id === end.id && begin.ts < end.ts);
    assert.match(await saved("#save-shiviz"), /\nproducer-0 {"producer-0":1}\nsends Produce[^]*\n(node-\d) {"producer-0":1,"\1":1}\ngets the Produce request/);
  },
  async "a comparison finds the first difference"() {
    const compared = async (file, text) => {
      await page.setInputFiles("#other", file);
      await page.waitForSelector(`#comparison :text("${text}")`);
    };
    await page.click("#show-compare");
    await compared(`${folder}/failing.toml`, "is not a page");
    await compared(fileOf("failing"), "have the same events");
    await compared(fileOf("passing"), "Passed");
    await page.click("#comparison button");
    assert.match(await selected(), /^node-1 is gone for good/);
  },
};

const CLIENTS = {
  async "the tabs follow producers, transactions and groups"() {
    await page.click("#logs button:text('Producers')");
    assert.match((await table()).join("\n"), /^\d+\|load-0-0\|(epoch \d+, sequence [\d–]+\|){2}\d+\|Produce of producer-0: ok$/m);
    await page.click("#logs button:text('Groups')");
    assert.match((await table()).join("\n"), /^group-0\|\|\|committed [1-9]\d*\|load-0-0\|/m);
    await search("group=group-0 api=SyncGroup kind=response -error");
    assert.match((await table()).join("\n"), /^group-0\|group-0-member-.*\|\d+\|synced\|/m);
    await page.click("#logs button:text('Transactions')");
    await search("transaction=writer-0 api=EndTxn");
    assert.match((await table())[0], /^writer-0\|\d+\|\d+\|open\|input-0.*\|EndTxn of writer-0: no answer yet$/);
    await page.click("#event button:text('Response')");
    assert.match((await table())[0], /\|(committed|aborted)\|input-0.*: ok$/);
  },
  async "the lanes have clocks, disks and the operations of clients"() {
    await search("kind=clock");
    assert.match(await tipsAtSelected(), /^at node-1 sees its wall clock jump by \+5000 ms$/m);
    // The disk stalls until the power fails.
    await search("kind=disk unsynced");
    assert.match(await selected(), /^node-1 writes \d+ bytes .* \(not synced when the power fails\)$/);
    await search("kind=fault power");
    await page.keyboard.press("/");
    await page.keyboard.press("Delete");
    await page.click("#zoom-in");
    const tips = await tipsAtSelected();
    assert.match(tips, /^at node-1 (writes|syncs) /m);
    assert.match(tips, /^bar producer-0 sends Produce to node-1/m);
    await page.keyboard.press("d");
    assert.doesNotMatch(await tipsAtSelected(), /node-1 (writes|syncs) /);
  },
};

const LONG = {
  async "a page of 100,000 events is below 3 MB, opens and answers"() {
    assert.ok(statSync(fileOf("long")).size < 3e6);
    assert.ok(Number((await page.textContent("#facts")).match(/([\d,]+) events/)[1].replace(",", "")) >= 100_000);
    await search("kind=append partition=load-0-0 offset=4000");
    assert.equal(await count(), 3);
    await page.click("#logs button:text('Producers')");
    assert.match((await table())[0], /sequence [34]\d{3}/);
  },
};

const checks = Object.entries({ failing: FAILING, clients: CLIENTS, long: LONG }).flatMap(([run, all]) => Object.entries(all).map((it) => [run, ...it]));
let failed = 0;
for (const [run, name, check] of checks) {
  try {
    await open(pathToFileURL(fileOf(run)).href);
    await check();
    assert.deepEqual(complaints.splice(0), []);
    console.log(`ok      ${name}`);
  } catch (error) {
    failed++;
    console.log(`FAILED  ${name}\n${error.stack}`);
  }
}
await browser.close();
console.log(`viewer: ${checks.length - failed} passed, ${failed} failed, 0 skipped`);
process.exit(failed ? 1 : 0);
