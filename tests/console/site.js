// A folder with the nodes and the browser of one part of the suite.

import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { openSync, readFileSync } from "node:fs";
import http from "node:http";
import { createRequire } from "node:module";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";

export const { CONSOLE_MODULES: MODULES, CONSOLE_PYTHON: PYTHON, CONSOLE_WORK: WORK, OTTLA_BIN, CHROMIUM } = process.env;
const { chromium } = createRequire(`${MODULES}/`)("playwright-core");
/** For anything. */
const LIMIT_MS = Number(process.env.CONSOLE_LIMIT_MS ?? 120_000);
const DESKTOP = { width: 1280, height: 800 };
const PHONE = { width: 390, height: 844 };

/** Repeats `check` until it does not throw. */
export async function until(check) {
  for (const end = Date.now() + LIMIT_MS; ; await sleep(100)) {
    try {
      return await check();
    } catch (error) {
      if (Date.now() > end) throw error;
    }
  }
}

/** A request without a browser, so that it can have any headers. */
export async function request(url, { body, headers = {} } = {}) {
  const sent = http.request(url, { method: body ? "POST" : "GET", headers, agent: false }).end(body && JSON.stringify(body));
  const [response] = await once(sent, "response");
  const text = Buffer.concat(await response.toArray()).toString();
  return { status: response.statusCode, headers: response.headers, text, json: () => JSON.parse(text) };
}

export class Site {
  /** Errors of scripts, violations of the content security policy, and requests to other servers. */
  complaints = [];
  processes = [];
  /** Those of `serve --nodes`. */
  nodes = [];
  env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !/^(OTTLA|KAFKA)_/.test(name)));

  constructor(folder) {
    this.folder = folder;
  }

  run(program, args, input = "") {
    return new Promise((resolve, reject) => {
      const options = { cwd: this.folder, env: this.env, maxBuffer: 1 << 28 };
      const child = execFile(program, args, options, (error, out) => (error ? reject(error) : resolve(out)));
      child.stdin.on("error", () => {}).end(input);
    });
  }

  /** Runs a command of `ottla`, and returns its JSON. */
  async ottla(words, input) {
    return JSON.parse(await this.run(OTTLA_BIN, [...words.split(" "), `--timeout=${LIMIT_MS}ms`, "--output=json"], input));
  }

  /** Starts a command of `ottla` that runs until the site is closed. */
  start = (words, stdout) => this.spawn(OTTLA_BIN, words.split(" "), stdout);

  spawn(program, args, stdout = "ignore") {
    const stdio = ["pipe", stdout, openSync(`${this.folder}/log`, "a")];
    const child = spawn(program, args, { cwd: this.folder, env: this.env, stdio });
    child.stdin.on("error", () => {});
    this.processes.push(child);
    return child;
  }

  /** Returns the `ready` event, and the process. */
  async serve(words, data = "data") {
    const common = `serve --output=json --data=${data} -Xottla.http.listener=127.0.0.1:0 -Xottla.disk.reserve.bytes=0`;
    const small = "-Xoffsets.topic.num.partitions=3 -Xtransaction.state.log.num.partitions=1 -Xshare.coordinator.state.topic.num.partitions=1";
    const child = this.start(`${common} ${small} ${words}`, "pipe");
    for await (const line of createInterface(child.stdout)) {
      const ready = JSON.parse(line);
      this.env.OTTLA_BOOTSTRAP = ready.bootstrap ?? ready.listeners[0];
      this.nodes = [...(ready.nodes ?? [])];
      return { ...ready, child };
    }
    throw new Error(`the node has not started: ${this.log().slice(-600)}`);
  }

  log = () => readFileSync(`${this.folder}/log`, "utf8");

  /** Opens the console in a browser that knows nothing yet. */
  async open(origin, options = {}) {
    this.browser ??= await chromium.launch({ executablePath: CHROMIUM, args: ["--no-proxy-server", "--host-resolver-rules=MAP *.test 127.0.0.1"] });
    await this.page?.context().close();
    const context = await this.browser.newContext({ viewport: DESKTOP, ignoreHTTPSErrors: true, timezoneId: "UTC", reducedMotion: "reduce", ...options });
    const page = (this.page = await context.newPage());
    page.setDefaultTimeout(LIMIT_MS);
    page.on("pageerror", (error) => this.complaints.push(error.stack));
    // A refusal of the API is an answer that the screen shows.
    page.on("console", (it) => it.type() === "error" && !it.location().url.includes("/api/v1/") && this.complaints.push(it.text()));
    page.on("request", (it) => it.url().startsWith(`${origin}/`) || this.complaints.push(`a request to ${it.url()}`));
    this.origin = origin;
    await page.goto(origin);
  }

  visit = (place) => this.page.goto(`${this.origin}/#/${place}`);

  /** The dialog on top, or else the screen. */
  scope = () => this.page.locator("dialog[open], body:not(:has(dialog[open])) main").last();
  sees = (text) => this.page.getByText(text).filter({ visible: true }).first().waitFor();
  click = (name, role = "button") => this.scope().getByRole(role, { name, exact: true }).first().click();
  field = (label) => this.scope().getByLabel(label, { exact: true });

  async fill(values) {
    for (const [label, value] of Object.entries(values)) {
      const field = this.field(label);
      if (typeof value === "boolean") await field.setChecked(value);
      else if (await field.evaluate((it) => it.tagName === "SELECT")) await field.selectOption(value);
      else await field.fill(value);
    }
  }

  /** Presses the button of a dialog, and waits until the change is done. */
  async confirm(verb) {
    const dialog = await this.scope().elementHandle();
    await this.click(verb);
    await dialog.waitForElementState("hidden");
  }

  /** Waits until the rows of a table, as lists of texts, pass `check`. */
  table(label, check) {
    const rows = this.page.locator(`table[aria-label="${label}"] tbody tr`);
    const read = () => rows.evaluateAll((all) => all.map((row) => [...row.cells].map((cell) => cell.textContent.trim())));
    return until(async () => check(await read()));
  }

  /** Waits until these columns of a table are as expected. */
  shows(label, columns, expected) {
    return this.table(label, (rows) => assert.deepEqual(rows.map((row) => columns.map((it) => row[it]).join(" ")), expected));
  }

  /** Saves pictures of the screen, light on a desktop and dark on a phone, and checks what all screens must have. */
  async look(name) {
    const { page } = this;
    await page.locator(".loading").first().waitFor({ state: "detached" });
    for (const [suffix, size, colorScheme] of [["-phone", PHONE, "dark"], ["", DESKTOP, "light"]]) {
      await page.setViewportSize(size);
      await page.emulateMedia({ colorScheme });
      await page.screenshot({ path: `${this.folder}/${name}${suffix}.png` });
      assert.deepEqual(await page.evaluate(flaws), [], `${name}${suffix}`);
    }
  }

  /** Kills a node of `serve --nodes`. Its parent is stopped, because it would start the node again. */
  killNode(id) {
    this.processes[0].kill("SIGSTOP");
    const [node] = this.nodes.splice(this.nodes.findIndex((it) => it.node === id), 1);
    process.kill(node.pid, "SIGKILL");
  }

  async close() {
    await this.browser?.close();
    while (this.nodes.length) this.killNode(this.nodes[0].node);
    for (const child of this.processes) {
      if (child.kill("SIGKILL")) await once(child, "exit");
    }
    assert.doesNotMatch(this.log(), /panicked/);
  }
}

/** Runs in the page. */
function flaws() {
  const hasName = (it) => it.ariaLabel || it.labels?.length || (it.matches("a, button") && it.textContent.trim());
  const nameless = [...document.querySelectorAll("a, button, input, select, textarea")].filter((it) => !hasName(it));
  const wide = [document.documentElement, ...document.querySelectorAll("dialog[open]")].filter((it) => it.scrollWidth > it.clientWidth);
  return [
    ...nameless.map((it) => `no name: ${it.outerHTML}`),
    ...wide.map((it) => `${it.tagName} scrolls sideways`),
    ...(document.body.innerText.match(/\b(undefined|NaN)\b|\[object /g) ?? []),
  ];
}
