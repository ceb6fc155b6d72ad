// One topic, with its tabs.

import { post, useQuery } from "../api.js";
import { bytes, counted, number, rate, sum } from "../format.js";
import { Badge, Card, Field, Figures, Heading, html, Loaded, Tabs, useForm } from "../parts/basics.js";
import { ChartCard } from "../parts/chart.js";
import { FormDialog, Opens } from "../parts/dialog.js";
import { Planned } from "../parts/plan.js";
import { Settings } from "../parts/settings.js";
import { numbers, Table } from "../parts/table.js";
import { go, link } from "../router.js";
import { GroupTable } from "./groups.js";
import { Produce } from "./produce.js";
import { Records } from "./records.js";
import { Changes } from "./timeline.js";
import { healthBadge } from "./topics.js";
import { Producers } from "./transactions.js";
import { Trim } from "./trim.js";

const TABS = {
  records: Records,
  partitions: Partitions,
  groups: ({ topic }) => html`<${GroupTable} query=${useQuery("groups")} topic=${topic.topic} />`,
  settings: ({ topic }) => html`<${Settings} owner=${{ topic: topic.topic }} id=${topic.id} />`,
  producers: ({ topic }) => html`<${Producers} topic=${topic.topic} />`,
  timeline: ({ topic }) => html`<${Changes} topic=${topic.topic} />`,
};

const records = (partition) => (partition.end == null ? null : partition.end - partition.start);

export function Topic({ name, tab, query: wishes }) {
  const query = useQuery("topic", { topic: name });
  const topic = query.data;
  const current = Object.hasOwn(TABS, tab) ? tab : "records";
  const badge = topic && healthBadge({
    leaderless: topic.partitions.filter((it) => it.leader == null).length,
    damaged: topic.partitions.filter((it) => it.error === "damaged").length,
    under_replicated: topic.under_replicated,
  });
  return html`<${Heading} title=${name} parent="Topics" badge=${badge}>
      ${topic && html`
        <${Opens} dialog=${Delete} of=${{ topic }} may=${topic.may["topic/delete"]} kind="danger">Delete<//>
        <${Opens} dialog=${Trim} of=${{ topic }} may=${topic.may["topic/trim"]} kind="danger">Delete records<//>
        <${Opens} dialog=${Produce} of=${{ topic }} may=${topic.may.produce} kind="primary" icon="add">Produce<//>`}
    <//>
    <${Loaded} query=${query}>${() => html`
      <${Figures} of=${[
        ["Records", number(sum(topic.partitions.map(records)))],
        [topic.tiers ? "On disk" : "Size", bytes(sum(topic.partitions.map((it) => it.bytes)))],
        ...(topic.tiers ? [["In the bucket", bytes(topic.tiers.remote_bytes), { note: `${number(topic.tiers.upload_lag)} to upload` }]] : []),
        ["Records per second", rate(topic.rate)],
        ["Partitions", number(topic.partitions.length), { note: `× ${counted(topic.replication_factor, "replica")}` }],
      ]} />
      <${Tabs} path=${["topics", name]} of=${Object.keys(TABS)} current=${current} />
      <${TABS[current]} topic=${topic} wishes=${wishes} />`}<//>`;
}

function replicas({ replicas, leader, isr }) {
  const one = (node) => {
    const [kind, words] = node === leader ? ["leader", "leader"] : isr.includes(node) ? ["", "in sync"] : ["behind", "not in sync"];
    return html`<span class=${kind} title="Node ${node}: ${words}">${node}<span class="unseen"> ${words}</span></span>`;
  };
  return html`<span class="replicas">${replicas.map(one)}</span>`;
}

function Partitions({ topic }) {
  const most = topic.partitions.reduce((most, it) => Math.max(most, it.partition), 0);
  const columns = [
    { title: "Partition", kind: "name", value: (it) => it.partition },
    { title: "Leader", value: (it) => it.leader, show: (it) => (it.error ? html`<${Badge} tone="bad">${it.error}<//>` : `Node ${it.leader}`) },
    { title: "Replicas", show: replicas },
    { title: "In sync", value: (it) => it.isr.length, show: (it) => `${it.isr.length} of ${it.replicas.length}` },
    numbers("Leader epoch", (it) => it.leader_epoch),
    numbers("Start", (it) => it.start),
    numbers("End", (it) => it.end),
    numbers("Records", records),
    numbers("Size", (it) => it.bytes, bytes),
  ];
  const tools = html`<${Opens} dialog=${Grow} of=${{ topic, count: most + 1 }} may=${topic.may["topic/add-partitions"]} kind="small" icon="add">Add partitions<//>`;
  return html`<${Card} title="Partitions" tools=${tools}>
      <${Table} label="Partitions" columns=${columns} rows=${topic.partitions} id=${(it) => it.partition}
        href=${(it) => link(["topics", topic.topic, "records"], { partition: it.partition })} />
    <//>
    <${ChartCard} title="Records per second" isLow format=${rate} series=${[{ name: "Produced", points: topic.rates ?? [] }]}
      empty="No records were seen arriving" />`;
}

function Grow({ topic: { topic, id }, count, close }) {
  const [form, bind] = useForm({ partitions: count + 1 });
  const submit = async () => {
    await post("topic/add-partitions", { topic, topic_id: id, partitions: Number(form.partitions) });
    return `${topic} has ${counted(Number(form.partitions), "partition")}`;
  };
  return html`<${FormDialog} title="Add partitions to ${topic}" verb="Add" submit=${submit} close=${close}>
    <p>New records of a key may then go to another partition than its old ones. Partitions cannot be removed.</p>
    <${Field} label="New number of partitions"><input required type="number" min=${count + 1} ...${bind("partitions")} /><//>
  <//>`;
}

function Delete({ topic: { topic, id }, close }) {
  const [form, bind] = useForm({ name: "" });
  const done = () => {
    go(["topics"]);
    return `Deleted ${topic}`;
  };
  return html`<${Planned} title="Delete ${topic}" verb="Delete topic" call="topic/delete" args=${{ topic, topic_id: id }}
    isReady=${() => form.name === topic} done=${done} close=${close}
    below=${html`<${Field} label="Type the name of the topic"><input autocapitalize="off" ...${bind("name")} /><//>`} />`;
}
