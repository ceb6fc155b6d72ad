// Users, their rights, and quotas.

import { get, post, useQuery } from "../api.js";
import { bytes } from "../format.js";
import { Badge, Card, Check, Choice, Empty, ErrorNotice, Field, Heading, html, Loaded, Notice, sentence, Session, Tabs, useForm } from "../parts/basics.js";
import { Confirm, Dialog, FormDialog, Opens, useAction } from "../parts/dialog.js";
import { Guarded, Planned } from "../parts/plan.js";
import { actions, Table } from "../parts/table.js";
import { useContext, useState } from "../vendor/hooks.js";

const TABS = { users: Users, rights: Rights, quotas: Quotas };

/** The types of resources as `ottla acl` writes them, with their operations. */
const RESOURCES = {
  topic: ["Topic", "Read Write Create Delete Alter Describe DescribeConfigs AlterConfigs"],
  group: ["Group", "Read Delete Describe DescribeConfigs AlterConfigs"],
  "transactional-id": ["Transactional id", "Write Describe"],
  cluster: ["Cluster", "Create Alter Describe ClusterAction DescribeConfigs AlterConfigs IdempotentWrite"],
};

/** The words for each quota, and its value with the unit. */
const QUOTAS = {
  producer_byte_rate: ["Bytes produced per second", (it) => `${bytes(it)}/s`],
  consumer_byte_rate: ["Bytes consumed per second", (it) => `${bytes(it)}/s`],
  request_percentage: ["Percent of one core", (it) => `${it} %`],
  controller_mutation_rate: ["Partitions changed per second", (it) => `${it}/s`],
  connection_creation_rate: ["Connections per second", (it) => `${it}/s`],
};

export function Access({ name }) {
  const current = Object.hasOwn(TABS, name) ? name : "users";
  return html`<${Heading} title="Access" below="Who may log in, what they may do, and how much" />
    <${Tabs} path=${["access"]} of=${Object.keys(TABS)} current=${current} /><${TABS[current]} />`;
}

const removes = (thing, may, dialog, of) => html`<${Opens} dialog=${dialog} of=${of} may=${may} icon="remove" label="Delete ${thing}" />`;

const adds = (dialog, may, text) => html`<${Opens} dialog=${dialog} may=${may} kind="primary" icon="add">${text}<//>`;

/** Other tools can make a name with spaces at its ends. Quotes show them. */
const exact = (name) => (name == null || /^\S(.*\S)?$/.test(name.replace(/^User:/, "")) ? name : JSON.stringify(name));

function Users() {
  const columns = [
    { title: "User", kind: "name", value: (it) => exact(it.name) },
    { title: "Mechanisms", show: (it) => html`<div class="row">${it.mechanisms.map((name) => html`<${Badge}>${name}<//>`)}</div>` },
    actions((it) => html`<${Opens} dialog=${Password} of=${it} may="users/password" icon="edit" label="Change the password of ${it.name}" />
      ${removes(`the user ${it.name}`, "users/password", DeleteUser, it)}`),
  ];
  return html`<${Loaded} query=${useQuery("users")}>${(rows) => html`<${Card}>
    <${Table} label="Users" filter="Filter users" columns=${columns} rows=${rows} id=${(it) => it.name}
      tools=${html`<div class="end">${adds(Password, "users/password", "Create user")}</div>`}
      empty=${html`<${Empty} icon="groups" title="No users yet">Users log in with SCRAM, on listeners that have SASL.<//>`} />
  <//>`}<//>`;
}

function DeleteUser({ name, version, close }) {
  const isOwn = useContext(Session).user === name;
  const [form, bind] = useForm({ name: "" });
  const details = ({ rows }) => rows.length > 0 && html`<${Card}>
    <${Table} label="Rules to delete" columns=${[{ title: "Rule", kind: "wraps", value: words }]} rows=${rows} id=${(it) => JSON.stringify(it)} pageSize=${6} />
  <//>`;
  return html`<${Planned} title="Delete the user ${name}" verb="Delete" call="users/delete" args=${{ name, version }} details=${details}
    isReady=${() => !isOwn || form.name === name} done=${() => `Deleted the user ${name}`} close=${close}
    below=${isOwn && html`<${Field} label="Type the name of your user"><input autocapitalize="off" ...${bind("name")} /><//>`} />`;
}

function Password({ name, version, close }) {
  const isOwn = useContext(Session).user === name;
  const [form, bind, set] = useForm({ name: name ?? "", password: "", isShown: false });
  const submit = async () => {
    const user = await post("users/password", { name: form.name, version, password: form.password, is_new: !name });
    return name ? `Changed the password of ${name}` : `Created ${user.name}`;
  };
  const random = () => Array.from(crypto.getRandomValues(new Uint8Array(16)), (it) => it.toString(16).padStart(2, "0")).join("");
  return html`<${FormDialog} title=${name ? `Change the password of ${name}` : "Create a user"} verb=${name ? "Change" : "Create"} submit=${submit} close=${close}>
    ${name && html`<p>${isOwn ? "Your own session ends, and so do all" : "All"} connections and delegation tokens of this user${isOwn ? "" : " end"}. Clients need the new password at once.</p>`}
    ${!name && html`<${Field} label="Name"><input required autocapitalize="off" ...${bind("name")} /><//>`}
    <${Field} label="Password" hint="The cluster keeps only a hash. Nobody can look the password up later.">
      <input required class="mono" type=${form.isShown ? "text" : "password"} autocomplete="new-password" ...${bind("password")} />
    <//>
    <div><button type="button" class="small" onClick=${() => set({ password: random(), isShown: true })}>Make a random one</button></div>
  <//>`;
}

const pattern = (rule) => (rule.pattern === "Prefixed" ? `${rule.name}*` : rule.name);
const words = (rule) => `${rule.permission} ${rule.principal} ${rule.operation} on ${rule.resource} ${pattern(rule)}${rule.host === "*" ? "" : ` from ${rule.host}`}`;

function Rights() {
  const [isChecking, setChecking] = useState(false);
  const columns = [
    { title: "Principal", kind: "name clipped", value: (it) => exact(it.principal) },
    { title: "Permission", value: (it) => it.permission, show: (it) => html`<${Badge} tone=${it.permission === "Allow" ? "good" : "bad"}>${it.permission}<//>` },
    { title: "Operation", value: (it) => it.operation },
    { title: "Resource", value: (it) => it.resource },
    { title: "Name", kind: "mono clipped", value: (it) => exact(pattern(it)) },
    { title: "From", value: (it) => (it.host === "*" ? "Anywhere" : it.host) },
    actions((it) => removes("the rule", "acls/create", DeleteRule, { rule: it })),
  ];
  const tools = html`<div class="end row"><button onClick=${() => setChecking(true)}>Check a right</button>${adds(AddRule, "acls/create", "Add rule")}</div>`;
  return html`<${Loaded} query=${useQuery("acls")}>${(rows) => html`<${Card}>
      ${rows ? html`<${Table} label="Rules" filter="Filter rules" columns=${columns} rows=${rows} id=${(it) => JSON.stringify(it)} tools=${tools}
        sortBy=${{ title: "Principal" }} empty=${html`<${Empty} icon="access" title="No rules yet">Super users need none.<//>`} />`
      : html`<${Empty} icon="access" title="Whoever gets in may do everything">
        The cluster has no authorizer. Set <code>authorizer.class.name</code> and <code>super.users</code> to give users their own rights.
      <//>`}
    <//>`}<//>
    ${isChecking && html`<${CheckRight} close=${() => setChecking(false)} />`}`;
}

const DeleteRule = ({ rule, close }) => html`<${Guarded} title="Delete the rule" verb="Delete" isDangerous call="acls/delete" body=${() => ({ rule })}
  asks=${() => ({ title: "Delete the rule", verb: "Delete anyway" })} done=${() => "Deleted the rule"} close=${close}>
  <p>${words(rule)}.</p>
  ${rule.permission === "Deny" && html`<p>Without it, the rules that allow this apply again.</p>`}
<//>`;

const resource = ({ type, name }) => (type === "cluster" ? type : `${type}:${name}`);
const operations = ({ type }) => RESOURCES[type][1].split(" ");

const Resource = ({ form, bind, set, hint }) => html`<div class="pair">
  <${Field} label="Resource"><select value=${form.type} onInput=${(event) => set({ type: event.target.value, operations: [] })}>
    ${Object.entries(RESOURCES).map(([type, [text]]) => html`<option value=${type}>${text}</option>`)}
  </select><//>
  ${form.type !== "cluster" && html`<${Field} label="Name" hint=${hint}><input required autocapitalize="off" ...${bind("name")} /><//>`}
</div>`;

function AddRule({ close }) {
  const [form, bind, set] = useForm({ principal: "", deny: false, type: "topic", name: "", operations: [], host: "" });
  const body = () => ({ principal: form.principal, deny: form.deny, operations: form.operations.join(), resource: resource(form), host: form.host.trim() || "*" });
  const done = (rules) => (rules.length === 1 ? "Added the rule" : `Added ${rules.length} rules`);
  const toggle = (name) => (isOn) => set({ operations: isOn ? [...form.operations, name] : form.operations.filter((it) => it !== name) });
  return html`<${Guarded} title="Add a rule" verb="Add" isReady=${form.operations.length > 0} call="acls/create" body=${body} done=${done} close=${close}
    asks=${() => ({ title: "Add a rule", verb: "Add anyway" })}>
    <div class="row">
      <${Choice} label="Permission" of=${[[false, "Allow"], [true, "Deny"]]} value=${form.deny} set=${(deny) => set({ deny })} />
      ${form.deny && html`<span class="quiet">This wins over all rules that allow.</span>`}
    </div>
    <div class="pair">
      <${Field} label="User" hint="Or * for everybody."><input required autocapitalize="off" ...${bind("principal")} /><//>
      <${Field} label="From" hint="An address, or 10.1.0.0/16."><input placeholder="Anywhere" ...${bind("host")} /><//>
    </div>
    <${Resource} ...${{ form, bind, set }} hint="A * at the end stands for any rest." />
    <fieldset class="field"><legend>Operations</legend><div class="row">
      ${[...operations(form), "All"].map((it) => html`<${Check} label=${it} value=${form.operations.includes(it)} set=${toggle(it)} />`)}
    </div></fieldset>
  <//>`;
}

function CheckRight({ close }) {
  const [form, bind, set] = useForm({ principal: "", type: "topic", name: "", operation: "", host: "" });
  const [answer, setAnswer] = useState();
  const operation = operations(form).find((it) => it === form.operation) ?? operations(form)[0];
  const question = { principal: form.principal, operation, resource: resource(form), host: form.host || null };
  const key = JSON.stringify(question);
  const { run, isBusy, error } = useAction(async () => setAnswer({ key, ...(await get("acls/check", question)) }));
  return html`<${Dialog} title="Check a right" close=${close}><form class="stack" onSubmit=${run}>
    <div class="pair">
      <${Field} label="User"><input required autocapitalize="off" ...${bind("principal")} /><//>
      <${Field} label="From"><input placeholder="Address, if rules need it" ...${bind("host")} /><//>
    </div>
    <${Resource} ...${{ form, bind, set }} />
    <${Field} label="Operation"><select ...${bind("operation")} value=${operation}>${operations(form).map((it) => html`<option>${it}</option>`)}</select><//>
    ${error && html`<${ErrorNotice} error=${error} />`}
    ${answer?.key === key && html`<${Notice} role="status" tone=${answer.allowed ? "good" : "bad"} title=${answer.allowed ? "Allowed" : "Refused"}>
      <p class="quiet">${sentence(answer.reason)}</p>
    <//>`}
    <div class="row buttons"><button class="primary" disabled=${isBusy}>Check</button></div>
  </form><//>`;
}

function Quotas() {
  const whose = (title, part) => ({ title, kind: "name clipped", value: (it) => (it[part] === "*" ? "Each" : exact(it[part])) });
  const columns = [
    whose("User", "user"),
    whose("Client id", "client"),
    whose("Address", "ip"),
    { title: "Quota", kind: "mono", value: (it) => it.key },
    { title: "On each broker", kind: "number", value: (it) => it.value, show: (it) => QUOTAS[it.key]?.[1](it.value) ?? it.value },
    actions((it) => html`<${Opens} dialog=${SetQuota} of=${{ quota: it }} may="quotas/set" icon="edit" label="Change the quota" />
      ${removes("the quota", "quotas/set", DeleteQuota, { quota: it })}`),
  ];
  return html`<${Loaded} query=${useQuery("quotas")}>${(rows) => html`<${Card}>
    <${Table} label="Quotas" filter="Filter quotas" columns=${columns} rows=${rows} id=${(it) => JSON.stringify([it.user, it.client, it.ip, it.key])}
      tools=${html`<div class="end">${adds(SetQuota, "quotas/set", "Set quota")}</div>`}
      empty=${html`<${Empty} icon="timeline" title="No quotas">A quota limits how much a user, a client or an address may use of each broker.<//>`} />
  <//>`}<//>`;
}

const DeleteQuota = ({ quota, close }) => html`<${Confirm} title="Delete the quota" verb="Delete" text="${quota.key} is no longer limited by this quota."
  submit=${() => post("quotas/delete", { ...quota, was: quota.value }).then(() => "Deleted the quota")} close=${close} />`;

function SetQuota({ quota, close }) {
  const [form, bind] = useForm({ key: quota?.key ?? "producer_byte_rate", value: quota?.value ?? "", user: quota?.user ?? "", client: quota?.client ?? "", ip: quota?.ip ?? "" });
  const parts = form.key === "connection_creation_rate" ? { ip: "Address" } : { user: "User", client: "Client id" };
  const whose = Object.fromEntries(Object.keys(parts).filter((it) => (quota ? form[it] : form[it].trim())).map((it) => [it, form[it]]));
  const submit = () => post("quotas/set", { ...whose, key: form.key, was: quota?.value, value: String(form.value) }).then(() => "Set the quota");
  return html`<${FormDialog} title="Set a quota" verb="Set" isReady=${Object.keys(whose).length > 0} submit=${submit} close=${close}>
    <${Field} label="Quota"><select disabled=${Boolean(quota)} ...${bind("key")}>
      ${Object.entries(QUOTAS).map(([key, [text]]) => html`<option value=${key}>${text}</option>`)}
    </select><//>
    <div class="pair">
      ${Object.entries(parts).map(([part, label]) => html`<${Field} key=${part} label=${label} hint="Or * for each without its own quota.">
        <input autocapitalize="off" disabled=${Boolean(quota)} ...${bind(part)} />
      <//>`)}
    </div>
    <${Field} label="Limit on each broker" hint=${form.value > 0 && QUOTAS[form.key][1](Number(form.value))}>
      <input required type="number" min="0" step="any" ...${bind("value")} />
    <//>
  <//>`;
}
