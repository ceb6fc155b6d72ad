// The settings of a topic or a broker. `owner` is `{topic}` or `{broker}`.

import { post, useQuery } from "../api.js";
import { bytes, duration } from "../format.js";
import { useState } from "../vendor/hooks.js";
import { Badge, Card, Check, Empty, Facts, Field, html, Loaded, Notice, sentence, useForm } from "./basics.js";
import { FormDialog, Opens } from "./dialog.js";
import { actions, Table } from "./table.js";

const SOURCES = { topic: "Topic", broker: "Broker", "all-brokers": "All brokers", static: "Configuration", default: "Default" };

export function Settings({ owner }) {
  const query = useQuery("settings", owner, { every: 10_000 });
  const [isOnlySet, setOnlySet] = useState(false);
  const columns = [
    { title: "Setting", kind: "wraps", value: (it) => it.key, show: (it) => html`<code>${it.key}</code><p class="quiet minor">${it.about && sentence(it.about)}</p>` },
    { title: "Value", kind: "clipped", value: (it) => it.value, show: shownValue },
    { title: "Set in", kind: "minor", value: (it) => SOURCES[it.source], show: (it) => it.source === "default"
      ? html`<span class="quiet">Default</span>` : html`<${Badge} tone="info">${SOURCES[it.source] ?? it.source}<//>` },
    actions((it) => !it.read_only && html`<${Opens} dialog=${Change} of=${{ owner, setting: it }} icon="edit" label="Change ${it.key}" />`),
  ];
  const ordered = (all) => [...all.filter((it) => it.source !== "default"), ...all.filter((it) => !isOnlySet && it.source === "default")];
  return html`<${Loaded} query=${query}>${(settings) => html`<${Card}>
    <${Table} label="Settings" filter="Filter settings" columns=${columns} rows=${ordered(settings)} id=${(it) => it.key}
      tools=${html`<${Check} label="Hide defaults" value=${isOnlySet} set=${setOnlySet} />`}
      empty=${html`<${Empty} icon="edit" title="All settings have their defaults" />`} />
  <//>`}<//>`;
}

function shownValue({ key, value }) {
  if (!value) return html`<span class="quiet">${value === "" ? "empty" : "not set"}</span>`;
  const amount = /^\d+$/.test(value) && Number(value);
  const meaning = amount >= 1e18 ? "no limit"
    : key.endsWith(".ms") && amount >= 1000 ? duration(amount)
    : key.endsWith(".bytes") && amount >= 1024 ? bytes(amount) : null;
  return html`<code title=${value}>${value}</code>${meaning && html`<p class="quiet">${meaning}</p>`}`;
}

function Change({ owner, setting, close }) {
  const { key, source, valid } = setting;
  const [form, bind] = useForm({ value: setting.value === "[hidden]" ? "" : (setting.value ?? "") });
  // The value that the node has refused to set without confirmation, and the records at stake.
  const [asked, setAsked] = useState();
  const change = async (value, confirmed) => {
    await post("settings", { ...owner, key, value, confirmed });
    return `${value === null ? "Reset" : "Changed"} ${key}`;
  };
  const submit = (button) => {
    const value = button === "reset" ? null : form.value;
    return change(value, false).catch((error) => {
      if (error.stakes) setAsked({ value, stakes: error.stakes });
      throw error;
    });
  };
  if (asked) {
    return html`<${FormDialog} key="confirm" title=${asked.value === null ? `Reset ${key}` : `Set ${key} to ${asked.value}`}
      verb="Delete records" isDangerous submit=${() => change(asked.value, true)} close=${close}>
      <${Notice} tone="warn" role="alert" title="This change deletes records, and that cannot be undone">
        ${asked.stakes.map((it) => html`<p>${it}</p>`)}
      <//>
    <//>`;
  }
  const facts = [["Default", setting.default ?? "none"], ...(valid ? [["Valid", valid]] : [])];
  return html`<${FormDialog} title=${key} verb="Save" submit=${submit} close=${close}
    extra=${source in owner && html`<button name="reset">Reset to default</button>`}>
    <p class="quiet">${setting.about && sentence(setting.about)}</p>
    <${Field} label="Value" hint=${key.endsWith(".ms") && "Milliseconds, or a duration such as 90s, 12h or 7d."}>
      <input class="mono" type=${setting.type === "password" ? "password" : "text"} ...${bind("value")} />
    <//>
    <${Facts} of=${facts.map(([name, value]) => [name, html`<code>${value}</code>`])} />
  <//>`;
}
