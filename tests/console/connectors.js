// The screens of connectors, and the rights on them.

import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdirSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { CLIENT, PREPARE, SETTINGS } from "./schemas.js";
import { OTTLA_BIN, request, until } from "./site.js";

const MARKUP = "<b id=markup>bold";
const TEXT = { "key.converter": "StringConverter", "value.converter": "StringConverter" };

async function freePort() {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address();
  await once(server.close(), "close");
  return port;
}

export async function connectors(site) {
  writeFileSync(`${site.folder}/node.properties`, SETTINGS);
  writeFileSync(`${site.folder}/admin.properties`, CLIENT);
  writeFileSync(`${site.folder}/users`, "console=p@ss-of-the-api");
  await site.run("bash", ["-ec", PREPARE, OTTLA_BIN]);
  const address = `127.0.0.1:${await freePort()}`;
  site.env.OTTLA_CONNECT_URL = `http://console:p%40ss-of-the-api@${address}`;
  const node = await site.serve("--config=node.properties -Xgroup.initial.rebalance.delay.ms=0");
  site.env.OTTLA_COMMAND_CONFIG = "admin.properties";
  await site.ottla("topic create numbers -p 1");
  await site.ottla("user create alice --password-file password");
  await site.ottla("acl create alice describe group:connect-broken*");

  // A folder in place of a file fails a source.
  mkdirSync(`${site.folder}/${MARKUP}`);
  const configs = [
    { name: "numbers", "connector.class": "Generator", topic: "numbers", count: 3 },
    { name: "copy", "connector.class": "FileSink", topics: "numbers", file: "copy.txt" },
    { name: `broken/${MARKUP}`, "connector.class": "FileSource", topic: "lines", file: MARKUP },
  ];
  configs.forEach((it, at) => writeFileSync(`${site.folder}/${at}.json`, JSON.stringify({ ...it, ...TEXT })));
  const worker = site.spawn(`${OTTLA_BIN}-connect`, `run --listen=${address} --password-file=users --allow-path=. 0.json 1.json 2.json`.split(" "));

  const openAs = async (User) => {
    await site.open(`http://${node.http}`);
    await site.fill({ User, Password: "sesame" });
    await site.click("Log in");
    await site.page.getByRole("link", { name: "Connectors" }).click();
  };
  const response = async () => {
    const [{ name, value }] = await site.page.context().cookies();
    const token = await site.page.evaluate(() => localStorage.getItem("ottla-token"));
    return (await request(`http://${node.http}/api/v1/connectors`, { headers: { Cookie: `${name}=${value}`, "X-Ottla-Token": token } })).text;
  };

  return {
    async "the list has the state, the lag and the last error, as text"() {
      await openAs("admin");
      await site.shows("Connectors", [0, 1, 2, 3, 4], [`broken/${MARKUP} Source Failed 0 of 1 –`, "copy Sink Running 1 of 1 0 records", "numbers Source Running 1 of 1 –"]);
      await site.sees(`${MARKUP}: Is a directory`);
      await site.look("connectors");
      await site.click(`broken/${MARKUP}`, "link");
      await site.shows("Tasks", [0, 1, 2], [`0 Failed ${address}`]);
      await site.sees(`${MARKUP}: Is a directory`);
      assert.equal(await site.page.locator("#markup").count(), 0);
      await site.look("connector");
    },

    async "the overview names a failed connector, and is healthy when it is paused"() {
      await openAs("admin");
      await site.page.getByRole("link", { name: "Overview" }).click();
      await site.sees("The nodes are well, but 1 connector needs attention");
      await site.look("overview-connectors");
      const { status, findings } = await site.ottla("cluster health");
      assert.deepEqual([status, findings.map((it) => it.subject)], ["ok", [`broken/${MARKUP}`]]);
      await site.click(`broken/${MARKUP}`, "link");
      const change = async (verb, state) => {
        await site.click(verb);
        await site.click(`${verb} connector`);
        await site.shows("Tasks", [0, 1], [`0 ${state}`]);
      };
      await change("Pause", "Paused");
      await site.page.getByRole("link", { name: "Overview" }).click();
      await site.sees("Healthy");
      await site.page.goBack();
      await change("Resume", "Failed");
      await change("Restart", "Failed");
      await until(() => assert.match(site.log(), /changing a connector.*Restart/));
    },

    async "alice sees one connector, and not the text of its error"() {
      await openAs("alice");
      await site.shows("Connectors", [0, 2], [`broken/${MARKUP} Failed`]);
      await site.sees("needs the permission DescribeConfigs");
      assert.doesNotMatch(await response(), /directory|numbers|copy/);
      await site.click(`broken/${MARKUP}`, "link");
      await site.shows("Tasks", [0, 1], ["0 Failed"]);
      assert.equal(await site.page.getByRole("button", { name: "Pause" }).count(), 0);
    },

    async "a worker that is down is named, without its password"() {
      await openAs("admin");
      await site.sees("numbers");
      worker.kill("SIGKILL");
      await site.sees(`No worker of Connect gives the status: http://${address}`);
      await until(async () => assert.match(await response(), /refused/));
      assert.doesNotMatch((await response()) + site.log(), /of-the-api/);
    },
  };
}
