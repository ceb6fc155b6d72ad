// A node with TLS, logins and ACLs: nobody gets more through the console than on the wire.

import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { OTTLA_BIN, request, until } from "./site.js";

const SETTINGS = `node.id=1
log.dirs=data
listeners=SASL_SSL://localhost:0
ssl.keystore.location=node.pem
ssl.truststore.location=ca.pem
sasl.enabled.mechanisms=SCRAM-SHA-512
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:admin
ottla.console.hosts=kafka.test`;

const CLIENT = `security.protocol=SASL_SSL
ssl.truststore.location=ca.pem
sasl.mechanism=SCRAM-SHA-512
sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="admin" password="sesame";`;

const PREPARE = `umask 077; printf sesame > password
new="openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2"
$new -subj /CN=authority -keyout ca.key -out ca.pem
$new -subj /CN=node -CA ca.pem -CAkey ca.key -keyout - -addext subjectAltName=DNS:localhost -addext basicConstraints=CA:FALSE > node.pem
"$0" format --config node.properties --cluster-id=$("$0" format --random-id) --user admin --password-file password`;

/** All calls of the API, from its source. So a new call cannot be forgotten here. */
function calls() {
  const source = readFileSync(new URL("../../crates/console/src/api/mod.rs", import.meta.url), "utf8");
  const [reads, changes] = source.split("async fn change").map((part) => [...part.matchAll(/^ +"([a-z/-]+)" =>/gm)].map((it) => it[1]));
  assert.ok(reads.length > 10 && changes.length > 10);
  return { reads, changes };
}

export async function rights(site) {
  writeFileSync(`${site.folder}/node.properties`, SETTINGS);
  writeFileSync(`${site.folder}/admin.properties`, CLIENT);
  await site.run("bash", ["-ec", PREPARE, OTTLA_BIN]);
  let node = await site.serve("--config=node.properties");
  site.env.OTTLA_COMMAND_CONFIG = "admin.properties";
  await site.ottla("topic create orders salaries");
  await site.ottla("produce orders", "an order\n");
  await site.ottla("produce salaries --txn payroll-1", "top secret\n");
  await site.ottla("group seek payroll --to start --topic salaries --topic orders --yes");

  const api = (name, headers, body) => request(`http://${node.http}/api/v1/${name}`, { body, headers });
  const logIn = async (User, Password) => {
    await site.fill({ User, Password });
    await site.click("Log in");
  };
  /** The headers of a new session. */
  const session = (user, password) => until(async () => {
    const answer = await api("login", { "X-Ottla-Token": "none" }, { user, password });
    assert.match(answer.headers["set-cookie"]?.[0] ?? answer.text, /; HttpOnly; SameSite=Strict/);
    return { Cookie: answer.headers["set-cookie"][0].split(";")[0], "X-Ottla-Token": answer.json().token };
  });
  const { reads, changes } = calls();
  /** Arguments that fit every call, and aim at what only admin may use. */
  const aim = {
    topic: "salaries", group: "payroll", partition: 0, offset: 0, to: "end", older_than: "0s", principal: "alice", operation: "read", resource: "topic:salaries",
  };
  const query = new URLSearchParams(aim);

  return {
    async "a stranger gets nothing"() {
      for (const name of reads) assert.equal((await api(`${name}?${query}`, { "X-Ottla-Token": "none" })).status, 401, name);
      for (const name of [...changes, "search"]) assert.equal((await api(name, { "X-Ottla-Token": "none" }, aim)).status, 401, name);
      assert.doesNotMatch((await api("session", {})).text, new RegExp(node.cluster_id));
      return `${reads.length + changes.length + 1} calls`;
    },

    async "a session needs its cookie, its token, and its own page"() {
      const admin = await session("admin", "sesame");
      for (const [headers, status] of [
        [admin, 200],
        [{ Cookie: admin.Cookie }, 403],
        [{ ...admin, "X-Ottla-Token": "none" }, 401],
        [{ ...admin, Cookie: "" }, 401],
        [{ ...admin, Origin: "http://evil.test" }, 403],
        [{ ...admin, Origin: "null" }, 403],
        [{ ...admin, Host: "evil.test", Origin: "http://evil.test" }, 403],
        [{ ...admin, "X-Forwarded-For": "10.0.0.7" }, 403],
      ]) {
        assert.equal((await api("quotas/set", headers, { client: "x", key: "producer_byte_rate", value: "1" })).status, status, JSON.stringify(headers));
      }
      await site.ottla("quota delete --client x");
      await api("logout", admin, {});
      assert.equal((await api("topics", admin)).status, 401);
    },

    async "admin logs in, and makes a user, rules and a quota"() {
      await site.open(`http://${node.http}`);
      await logIn("admin", "guess");
      await site.sees("The user name or the password is wrong");
      await site.look("login");
      await logIn("admin", "sesame");
      await site.sees("Healthy");

      await site.visit("access");
      await site.click("Create user");
      await site.fill({ Name: "alice", Password: "wonderland" });
      await site.confirm("Create");
      await site.shows("Users", [0], ["admin", "alice"]);
      await site.look("users");

      await site.click("Rights", "link");
      await site.click("Add rule");
      await site.fill({ User: "alice", Name: "ord*", Read: true, Write: true });
      await site.look("rule-add");
      await site.confirm("Add");
      await site.shows("Rules", [0, 1, 2, 4], ["User:alice Allow Read ord*", "User:alice Allow Write ord*"]);
      await site.look("rights");
      await site.page.getByRole("row", { name: "Write" }).getByRole("button").click();
      await site.confirm("Delete");
      assert.deepEqual((await site.ottla("acl list")).map((it) => [it.operation, it.name, it.pattern]), [["Read", "ord", "Prefixed"]]);
      await site.click("Check a right");
      for (const [Operation, verdict] of [["Read", /^Allowed$/], ["Write", /^Refused$/]]) {
        await site.fill({ User: "alice", Name: "orders", Operation });
        await site.click("Check");
        await site.sees(verdict);
      }
      await site.look("right-check");
      await site.click("Close");

      await site.click("Quotas", "link");
      await site.click("Set quota");
      await site.fill({ User: "alice", "Limit on each broker": "1048576" });
      await site.confirm("Set");
      await site.shows("Quotas", [0, 3, 4], ["alice producer_byte_rate 1.0 MiB/s"]);
      await site.look("quotas");
      await site.click("Delete the quota");
      await site.confirm("Delete");
      assert.deepEqual(await site.ottla("quota describe"), []);
      await site.page.getByRole("button", { name: "Log out" }).click();
    },

    async "alice sees and does only what her rule allows"() {
      await logIn("alice", "wonderland");
      await site.sees("CLUSTER_AUTHORIZATION_FAILED");
      await site.look("refused");
      await site.visit("overview");
      await site.sees("The details need the right Describe");
      await site.look("overview-alice");
      await site.visit("topics");
      await site.shows("Topics", [0], ["orders"]);
      await site.click("orders", "link");
      await site.shows("Records", [4], ["an order"]);
      await site.click("Produce");
      await site.click("Produce");
      await site.sees("AUTHORIZATION_FAILED");
      await site.click("Cancel");

      const [alice, admin] = [await session("alice", "wonderland"), await session("admin", "sesame")];
      await until(async () => assert.deepEqual((await api("groups", admin)).json()[0].lags, { orders: 1, salaries: 2 }));
      const lists = ["overview", "flow", "nodes", "disks", "names", "topics", "groups", "transactions", "transactions/hanging"];
      for (const name of reads) {
        const { status, text } = await api(`${name}?${query}`, alice);
        if (lists.includes(name)) assert.doesNotMatch(`${status} ${text}`, /^[^2]|salaries|payroll|data/, name);
        else if (name.startsWith("subject")) assert.match(text, /no schema registry/, name);
        else if (name === "links") assert.deepEqual(JSON.parse(text), []);
        else if (name === "connectors") assert.match(text, /no workers of Connect/);
        else assert.ok([403, 404].includes(status), `${name}: ${status} ${text}`);
      }
      assert.equal((await api("nodes", alice)).json(), null);
      const [{ id }] = await site.ottla("topic describe salaries");
      const particular = {
        "topic/create": { topic: "new" },
        "topic/delete": { id },
        "transactions/abort": { id: "payroll-1" },
        "group/seek": { offsets: [{ topic: "orders", partition: 0, offset: 1 }] },
      };
      const body = { ...aim, key: "producer_byte_rate", value: "1", partitions: 2, producer: 0, open_from: 0, name: "admin", password: "mine", is_new: false, operations: "all", deny: false, host: "*", user: "alice" };
      for (const name of changes) {
        const { status, text } = await api(name, alice, name === "produce" ? { topic: "orders" } : { ...body, ...particular[name] });
        assert.ok(status === 403 || (status === 404 && name === "transactions/abort-hanging"), `${name}: ${status} ${text}`);
      }

      // With these rights she learns the names, but no records and no offsets of groups.
      await site.ottla("acl create alice describe cluster topic:salaries");
      assert.deepEqual((await api("groups", alice)).json().map((it) => [it.group, it.lags]), [["payroll", {}]]);
      assert.equal((await api(`record?${query}`, alice)).status, 403);
      const { text } = await api("search", alice, { topic: "salaries", order: "oldest", limit: 1 });
      assert.match(text, /^\{"status":403.*TOPIC_AUTHORIZATION_FAILED/);
    },

    async "a share group needs Describe to be seen, and Read to be changed"() {
      await site.ottla("group share seek packers --to start --topic orders --yes");
      const [alice, group] = [await session("alice", "wonderland"), "packers"];
      const statuses = async () => [
        await api(`group?group=${group}`, alice),
        await api("group/release", alice, { group, topic: "orders", partition: 0 }),
        await api("group/seek", alice, { group, offsets: [{ topic: "orders", partition: 0, offset: 1 }] }),
      ].map((it) => it.status);
      assert.deepEqual(await statuses(), [403, 403, 403]);
      await site.ottla("acl create alice describe group:packers");
      assert.deepEqual(await statuses(), [200, 403, 403]);
      await site.ottla("acl create alice read group:packers");
      assert.deepEqual(await statuses(), [200, 200, 200]);
      assert.equal((await api("group/release", alice, { group, topic: "salaries", partition: 0 })).status, 403);
    },

    async "a lost right stops a live tail, and a new password ends the session"() {
      await site.click("Live");
      await site.page.getByRole("img", { name: "Listening" }).waitFor();
      await site.ottla("acl create alice read topic:orders --deny");
      await site.ottla("produce orders", "too late\n");
      await site.sees("TOPIC_AUTHORIZATION_FAILED");
      assert.equal(await site.page.getByText("too late").count(), 0);
      await site.ottla("user passwd alice --password-file password");
      await site.page.getByRole("heading", { name: "Log in" }).waitFor();
    },

    async "another machine needs a known name, and rules that do not depend on its address"() {
      const port = node.http.split(":")[1];
      await site.ottla("acl create alice read topic:salaries --host 127.0.0.1");
      await site.open(`https://kafka.test:${port}`);
      await logIn("alice", "sesame");
      await site.sees("depends on the client's address");
      await logIn("admin", "sesame");
      await site.sees("Healthy");
      assert.deepEqual((await site.page.context().cookies()).map((it) => it.secure), [true]);
      await site.visit("access");
      await site.click("Delete the user alice");
      await site.confirm("Delete");
      await site.shows("Users", [0], ["admin"]);
      assert.equal((await request(`http://${node.http}/`, { headers: { Host: `other.test:${port}` } })).status, 403);
    },

    async "a read-only console changes nothing"() {
      node.child.kill();
      await once(node.child, "exit");
      node = await site.serve("--config=node.properties -Xottla.console.mode=read-only");
      const admin = await session("admin", "sesame");
      for (const name of changes) assert.match((await api(name, admin, aim)).text, /read-only/, name);
      await site.open(`http://${node.http}`);
      await site.visit("topics/salaries");
      await logIn("admin", "sesame");
      await site.shows("Records", [4], ["top secret"]);
      assert.equal(await site.page.getByRole("button", { name: /Produce|Delete/ }).count(), 0);
    },
  };
}
