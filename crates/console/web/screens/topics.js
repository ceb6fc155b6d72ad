// The list of topics.

import { useQuery } from "../api.js";
import { bytes, counted, rate, sum } from "../format.js";
import { Card, Check, Empty, Field, Heading, html, Loaded, Pairs, StateBadge, useForm } from "../parts/basics.js";
import { Opens } from "../parts/dialog.js";
import { Guarded } from "../parts/plan.js";
import { numbers, Table } from "../parts/table.js";
import { go, link, useWishes } from "../router.js";
import { useMemo } from "../vendor/hooks.js";

/** The tone and the words for the state of partitions. */
function health({ leaderless, damaged, under_replicated }) {
  if (leaderless) return ["bad", `${leaderless} without a leader`];
  if (damaged) return ["bad", `${damaged} damaged`];
  return under_replicated ? ["warn", `${under_replicated} under-replicated`] : ["good", "In sync"];
}

export const healthBadge = (topic) => html`<${StateBadge} tone=${health(topic)[0]}>${health(topic)[1]}<//>`;

const COLUMNS = [
  { title: "Topic", kind: "name clipped", value: (it) => it.topic },
  { title: "State", kind: "minor", value: (it) => health(it)[1], show: healthBadge },
  numbers("Partitions", (it) => it.partitions, undefined, "minor"),
  numbers("Replicas", (it) => it.replication_factor, undefined, "minor"),
  numbers("Records", (it) => it.records),
  numbers("Size", (it) => it.bytes, bytes),
  numbers("Records/s", (it) => it.rate, rate, "minor"),
];

export function Topics() {
  const query = useQuery("topics");
  const [wishes, wish] = useWishes();
  const hasInternal = Boolean(wishes.internal);
  const rows = useMemo(() => query.data?.filter((it) => hasInternal || !it.internal), [query.data, hasInternal]);
  const below = rows ? `${counted(rows.length, "topic")} with ${counted(sum(rows.map((it) => it.partitions)), "partition")}` : "\u00a0";
  return html`<${Heading} title="Topics" below=${below}><${Opens} dialog=${Create} may="topic/create" kind="primary" icon="add">Create topic<//><//>
    <${Loaded} query=${query}>${() => html`<${Card}>
      <${Table} label="Topics" filter="Filter topics" columns=${COLUMNS} rows=${rows} id=${(it) => it.topic}
        typed=${[wishes.filter ?? "", (filter) => wish({ filter })]} href=${(it) => link(["topics", it.topic])}
        tools=${html`<${Check} label="Internal topics" value=${hasInternal} set=${(isOn) => wish({ internal: isOn ? 1 : null })} />`}
        empty=${html`<${Empty} icon="topics" title="No topics yet">Create one here, or run <code>ottla topic create orders</code>.<//>`} />
    <//>`}<//>`;
}

function Create({ close }) {
  const [form, bind, set] = useForm({ topic: "", partitions: "", replicas: "", settings: [] });
  const body = () => ({
    topic: form.topic.trim(),
    partitions: Number(form.partitions) || null,
    replication_factor: Number(form.replicas) || null,
    settings: Object.fromEntries(form.settings.map((it) => [it.key.trim(), it.value])),
  });
  const done = (_, { topic }) => {
    go(["topics", topic]);
    return `Created ${topic}`;
  };
  return html`<${Guarded} title="Create a topic" verb="Create" call="topic/create" body=${body} done=${done} close=${close}
    asks=${(_, { topic }) => ({ title: `Create ${topic}`, verb: "Create anyway" })}>
    <${Field} label="Name" hint="Letters, digits, dots, dashes and underscores."><input required autocapitalize="off" ...${bind("topic")} /><//>
    <div class="pair">
      <${Field} label="Partitions"><input type="number" min="1" placeholder="Default" ...${bind("partitions")} /><//>
      <${Field} label="Replicas"><input type="number" min="1" placeholder="Default" ...${bind("replicas")} /><//>
    </div>
    <${Pairs} legend="Settings" thing="setting" examples=${["retention.ms", "7d"]} of=${form.settings} set=${(settings) => set({ settings })} />
  <//>`;
}
