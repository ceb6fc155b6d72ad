// The settings of a topic or a broker. `owner` is `{topic}` or `{broker}`, and `id` is that of the topic.

import { useQuery } from "../api.js";
import { exactBytes, exactDuration } from "../format.js";
import { useState } from "../vendor/hooks.js";
import { Badge, Card, Check, Empty, Facts, Field, html, Loaded, sentence, useForm } from "./basics.js";
import { Opens } from "./dialog.js";
import { Guarded } from "./plan.js";
import { actions, Table } from "./table.js";

const SOURCES = { topic: "Topic", broker: "Broker", "all-brokers": "All brokers", static: "Configuration", default: "Default" };

export function Settings({ owner, id }) {
  const query = useQuery("settings", owner, { every: 10_000 });
  const [isOnlySet, setOnlySet] = useState(false);
  const columns = [
    { title: "Setting", kind: "wraps", value: (it) => it.key, show: (it) => html`<code>${it.key}</code><p class="quiet minor">${it.about && sentence(it.about)}</p>` },
    { title: "Value", kind: "clipped", value: (it) => it.value, show: shownValue },
    { title: "Set in", kind: "minor", value: (it) => SOURCES[it.source], show: (it) => it.source === "default"
      ? html`<span class="quiet">Default</span>` : html`<${Badge} tone="info">${SOURCES[it.source] ?? it.source}<//>` },
    actions((it) => html`<${Opens} dialog=${Change} of=${{ owner, id, setting: it }} may=${it.may_change} icon="edit" label="Change ${it.key}" />`),
  ];
  const ordered = (all) => [...all.filter((it) => it.source !== "default"), ...all.filter((it) => !isOnlySet && it.source === "default")];
  return html`<${Loaded} query=${query}>${(settings) => html`<${Card}>
    <${Table} label="Settings" filter="Filter settings" columns=${columns} rows=${ordered(settings)} id=${(it) => it.key}
      tools=${html`<${Check} label="Hide defaults" value=${isOnlySet} set=${setOnlySet} />`}
      empty=${html`<${Empty} icon="edit" title="All settings have their defaults" />`} />
  <//>`}<//>`;
}

const isTime = (key) => key.endsWith(".ms");
const isSize = (key) => key.split(".").includes("bytes");

/** A number with its unit, or null if that adds nothing. */
function meaning(key, value) {
  if (!/^[1-9]\d*$/.test(value ?? "")) return null;
  if (Number(value) >= 1e18) return "no limit";
  return isTime(key) ? exactDuration(Number(value)) : isSize(key) ? exactBytes(Number(value)) : null;
}

function shownValue({ key, value }) {
  if (!value) return html`<span class="quiet">${value === "" ? "empty" : "not set"}</span>`;
  return html`<code title=${value}>${value}</code>${meaning(key, value) && html`<p class="quiet">${meaning(key, value)}</p>`}`;
}

function Change({ owner, id, setting, close }) {
  const { key, source, valid } = setting;
  const isHidden = setting.value === "[hidden]";
  const [form, bind] = useForm({ value: isHidden ? "" : (setting.value ?? "") });
  const body = (button) => ({ ...owner, topic_id: id, key, was: setting.value, value: button === "reset" ? null : form.value });
  const done = ({ [key]: value }) => (value === null ? `Reset ${key}` : `Changed ${key}${meaning(key, value) ? ` to ${meaning(key, value)}` : ""}`);
  const asks = ({ lines }, { value }) => ({
    title: value === null ? `Reset ${key}` : `Set ${key} to ${meaning(key, value) ?? value}`,
    verb: lines.length ? "Delete records" : "Save anyway",
    details: (plan) => plan.lines.length > 0 && html`<p><strong>This change deletes records, and that cannot be undone.</strong></p>`,
  });
  const hint = isTime(key) ? "Milliseconds, or a duration such as 90s, 1.5h or 3 days." : isSize(key) && "Bytes, or a size such as 500MB or 1GiB.";
  const facts = [["Default", setting.default ?? "none"], ...(valid ? [["Valid", valid]] : [])];
  return html`<${Guarded} title=${key} verb="Save" call="settings" body=${body} asks=${asks} done=${done} close=${close}
    extra=${source in owner && html`<button name="reset" formnovalidate>Reset to default</button>`}>
    <p class="quiet">${setting.about && sentence(setting.about)}</p>
    <${Field} label="Value" hint=${hint}>
      <input class="mono" required=${isHidden} type=${setting.type === "password" ? "password" : "text"} ...${bind("value")} />
    <//>
    <${Facts} of=${facts.map(([name, value]) => [name, html`<code>${value}</code>`])} />
  <//>`;
}
