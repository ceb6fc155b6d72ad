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
  const [{ id: topic_id }] = await site.ottla("topic describe salaries");
  const buttons = (expected) => until(async () => {
    const all = await site.scope().locator("button:not(th button, .tools button, .choice button)").evaluateAll((found) => found.map((it) => it.ariaLabel ?? it.textContent.trim()));
    assert.deepEqual(all, expected);
  });
  /** Arguments that fit every call, and aim at what only admin may use. */
  const aim = {
    topic: "salaries", group: "payroll", partition: 0, offset: 0, to: "end", older_than: "0s", principal: "alice", operation: "read", resource: "topic:salaries",
    topic_id, before: "end", id: "payroll-1", name: "admin",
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
      await site.sees("This needs the permission DescribeConfigs on the cluster");
      await site.look("refused");
      await site.visit("overview");
      await site.sees("The details need the right Describe");
      await site.look("overview-alice");
      await site.visit("topics");
      await site.shows("Topics", [0], ["orders"]);
      await buttons([]);
      await site.click("orders", "link");
      await site.shows("Records", [4], ["an order"]);
      await buttons([]);
      await site.look("topic-alice");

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
      const particular = { "topic/create": { topic: "new" }, "group/seek": { topic: "orders", partition: "0" } };
      const body = {
        ...aim, key: "producer_byte_rate", value: "1", partitions: 2, producer: 0, open_from: 0, password: "mine", is_new: false, operations: "all", deny: false, host: "*", user: "alice",
        rows: [], offsets: [0, 0], deliveries: 1,
      };
      const [orders] = await site.ottla("topic describe orders");
      for (const name of changes) {
        const { status, text } = await api(name, alice, name === "produce" ? { topic: "orders", topic_id: orders.id } : { ...body, ...particular[name] });
        assert.ok(status === 403 || (status === 404 && name === "transactions/abort-hanging"), `${name}: ${status} ${text}`);
        if (status === 403) assert.match(text, /needs the permission/, name);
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
      const [seek, release] = [{ group, to: "end" }, { group, partition: 0, offsets: [0, 0], deliveries: 1 }];
      const { effect: shown, rows } = (await api(`group/plan?${new URLSearchParams(seek)}`, await session("admin", "sesame"))).json();
      const statuses = async () => [
        await api(`group?group=${group}`, alice),
        await api("group/release", alice, { ...release, topic: "orders" }),
        await api("group/seek", alice, { ...seek, shown, rows }),
      ].map((it) => it.status);
      assert.deepEqual(await statuses(), [403, 403, 403]);
      await site.ottla("acl create alice describe group:packers");
      assert.deepEqual(await statuses(), [200, 403, 403]);
      await site.ottla("acl create alice read group:packers");
      assert.deepEqual(await statuses(), [200, 200, 200]);
      assert.equal((await api("group/release", alice, { ...release, topic: "salaries" })).status, 403);
    },

    async "buttons follow the permissions, and a refusal names the one that is missing"() {
      await site.visit("groups/packers");
      await buttons(["Reset offsets"]);
      await site.sees("This needs the permission DescribeConfigs on the group packers");
      await site.look("group-alice");
      await site.ottla("acl create alice delete topic:orders");
      await site.visit("topics/orders");
      await buttons(["Delete", "Delete records"]);
      await site.click("Delete");
      await site.fill({ "Type the name of the topic": "orders" });
      await site.sees("deleted with 1 record");
      await site.ottla("acl delete alice delete topic:orders --yes");
      await site.refuses("Delete topic", "This needs the permission Delete on the topic orders");
      await site.look("delete-refused");
      await site.click("Cancel");
      await buttons([]);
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
      await site.sees("Your user has got a new password");
      await site.look("session-ended");
    },

    async "typed names are trimmed, and lists are refused"() {
      await site.visit("access");
      await logIn("admin", "sesame");
      await site.click("Create user");
      await site.fill({ Name: "dan, carl", Password: "castle" });
      await site.refuses("Create", "looks like several names");
      await site.fill({ Name: "carl " });
      await site.confirm("Create");
      assert.deepEqual((await site.ottla("user list")).map((it) => it.name), ["admin", "alice", "carl"]);
      await site.click("Rights", "link");
      await site.click("Add rule");
      await site.fill({ User: "dan, carl", Name: " orders ", Read: true });
      await site.refuses("Add", "looks like several names");
      await site.fill({ User: "carl " });
      await site.confirm("Add");
      assert.ok((await site.ottla("acl check carl read topic:orders")).allowed);
      await site.click("Quotas", "link");
      await site.click("Set quota");
      await site.fill({ User: " carl ", "Limit on each broker": "1000" });
      await site.confirm("Set");
      await site.click("Change the quota");
      await site.ottla("quota set --user carl producer_byte_rate=2000");
      await site.refuses("Set", "This quota was set to 2000 meanwhile");
      await site.click("Cancel");
      assert.deepEqual((await site.ottla("quota describe")).map((it) => [it.user, it.value]), [["carl", 2000]]);
    },

    async "the deletion of a user hits only the user and the rules that were shown"() {
      await site.visit("access");
      await site.click("Delete the user carl");
      await site.shows("Rules to delete", [0], ["Allow User:carl Read on Topic orders"]);
      await site.ottla("acl create carl write topic:orders");
      await site.refuses("Delete", "which was not shown");
      await site.table("Rules to delete", (rows) => assert.equal(rows.length, 2));
      await site.ottla("user delete carl --yes");
      await site.ottla("user create carl --password-file password");
      await site.refuses("Delete", "was created again");
      await site.click("Cancel");
      await site.page.getByRole("button", { name: "Log out" }).click();
    },

    async "an administrator is warned before locking herself out"() {
      await site.ottla("acl create carl alter cluster");
      await site.visit("access/rights");
      await logIn("carl", "sesame");
      await site.page.getByRole("row", { name: "User:carl" }).getByRole("button").click();
      await site.refuses("Delete", "You lose the permission Alter on the cluster");
      await site.click("Cancel");
      await site.click("Cancel");
      await site.click("Users", "link");
      await site.click("Delete the user carl");
      await site.sees("You are logged in as this user");
      assert.ok(await site.scope().getByRole("button", { name: "Delete", exact: true }).isDisabled());
      await site.fill({ "Type the name of your user": "carl" });
      await site.look("user-delete-own");
      await site.confirm("Delete");
      await site.sees("Your user was deleted");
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
      const old = await session("admin", "sesame");
      node.child.kill();
      await once(node.child, "exit");
      node = await site.serve("--config=node.properties -Xottla.console.mode=read-only");
      const admin = await session("admin", "sesame");
      for (const name of changes) assert.match((await api(name, admin, aim)).text, /read-only/, name);
      await site.open(`http://${node.http}`);
      // The node has another port, so the token of the old one must be copied.
      await site.page.evaluate((token) => localStorage.setItem("ottla-token", token), old["X-Ottla-Token"]);
      await site.sees("The node has restarted");
      await site.visit("topics/salaries");
      await logIn("admin", "sesame");
      await site.shows("Records", [4], ["top secret"]);
      assert.equal(await site.page.getByRole("button", { name: /Produce|Delete/ }).count(), 0);
    },
  };
}
