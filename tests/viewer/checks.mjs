// Uses the page of `sim/tests/lost-quorum.toml` as a reader would. `viewer.py` starts this.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { pathToFileURL } from "node:url";

const [modules, executablePath, file] = process.argv.slice(2);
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

async function open(address = pathToFileURL(file).href) {
  await page.goto("about:blank");
  await page.goto(address);
  await page.waitForSelector("body[data-window]");
}

async function search(text) {
  await page.keyboard.press("/");
  await page.keyboard.insertText(text);
  await page.keyboard.press("Enter");
}

const CHECKS = {
  async "it opens on the violation and its faults"() {
    assert.match(await page.textContent("h1"), /V5/);
    assert.match(await selected(), /^Violation: still waiting/);
    const story = (await rows()).join("\n");
    assert.match(story, /is cut off from other nodes for 1800 ms[^]*node-3 is killed[^]*node-2 is gone for good/);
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
  async "a search finds messages, and why leads back to the request"() {
    await search("api=Produce kind=response -error to=producer-0");
    assert.ok((await rows()).every((row) => /^node-\d answers Produce of producer-0$/.test(row)));
    assert.match(await page.textContent("#event pre"), /base_offset: 0/);
    await page.keyboard.press("w");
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
  async "the listed events are exported"() {
    await search("kind=fault node=3 killed");
    const [download] = await Promise.all([page.waitForEvent("download"), page.click("#export")]);
    assert.equal(JSON.parse(readFileSync(await download.path(), "utf8")).machine, "node-3");
  },
};

let failed = 0;
for (const [name, check] of Object.entries(CHECKS)) {
  try {
    await open();
    await check();
    assert.deepEqual(complaints.splice(0), []);
    console.log(`ok      ${name}`);
  } catch (error) {
    failed++;
    console.log(`FAILED  ${name}\n${error.stack}`);
  }
}
await browser.close();
console.log(`viewer: ${Object.keys(CHECKS).length - failed} passed, ${failed} failed, 0 skipped`);
process.exit(failed ? 1 : 0);
