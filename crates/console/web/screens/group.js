// One group: its lag, partitions and members, and the reset of its offsets. A share group also has records in flight.

import { post, useQuery } from "../api.js";
import { capital, counted, number, sum } from "../format.js";
import { Card, Empty, Field, Figures, Heading, html, Loaded, Notice, useForm } from "../parts/basics.js";
import { Blockers } from "../parts/blockers.js";
import { ChartCard } from "../parts/chart.js";
import { Confirm, FormDialog, Opens } from "../parts/dialog.js";
import { numbers, Table } from "../parts/table.js";
import { go, link } from "../router.js";
import { lagColumn, stateBadge } from "./groups.js";
import { InFlight, records, Warnings } from "./queue.js";

const LINES_MAX = 6;
const id = (it) => `${it.topic} ${it.partition}`;

const MEMBERS = [
  { title: "Client", kind: "name", value: (it) => it.client },
  { title: "Host", kind: "mono", value: (it) => it.host },
  { title: "Member id", kind: "mono", value: (it) => it.id },
  { title: "Instance id", value: (it) => it.instance },
  numbers("Partitions", (it) => it.partitions),
];

export function Group({ name }) {
  const query = useQuery("group", { group: name }, { every: 2000 });
  const group = query.data;
  const isShare = group?.group_type === "share";
  const remove = async () => {
    await post("group/delete", { group: name });
    go(["groups"]);
    return `Deleted ${name}`;
  };
  const deletion = { title: `Delete ${name}`, verb: "Delete group", submit: remove, text: "The group is deleted with its committed offsets. It must have no members." };
  return html`<${Heading} title=${name} parent="Groups" badge=${group && stateBadge(group)} below=${group?.last_rebalance && `Last rebalance: ${group.last_rebalance}`}>
      ${group && html`<${Opens} dialog=${Confirm} of=${deletion} kind="danger">Delete<//><${Opens} dialog=${Reset} of=${{ group }}>Reset offsets<//>`}
    <//>
    <${Loaded} query=${query}>${() => html`
      ${isShare && html`<${Warnings} ...${group} />`}
      <${Blockers} ...${group} />
      <${Figures} of=${[
        ["Lag", number(group.lag), { note: "records" }],
        ...(isShare ? [["In flight", number(records(group.in_flight)), { note: "records" }]] : []),
        ["Members", number(group.members.length)],
        ["Type", capital(group.group_type), { note: group.assignor }],
        ["Coordinator", group.coordinator == null ? "–" : `Node ${group.coordinator}`],
      ]} />
      ${group.uncommitted > 0 && html`<p class="quiet">The lag leaves out ${counted(group.uncommitted, "partition")} without a committed offset.</p>`}
      ${isShare && html`<${InFlight} ...${group} />`}
      <${ChartCard} title="Lag over time" format=${number} series=${lines(group.history)} empty="The chart begins a few seconds after the first commit" />
      <${Partitions} ...${group} isShare=${isShare} />
      <${Card} title="Members">
        <${Table} label="Members" columns=${MEMBERS} rows=${group.members} id=${(it) => it.id}
          empty=${html`<${Empty} icon="groups" title="No consumer is running" />`} />
      <//>`}<//>`;
}

/** The topics with the most lag, by name. */
function lines(history) {
  const all = Object.entries(history).map(([name, points]) => ({ name, points }));
  const worst = all.toSorted((a, b) => b.points.at(-1)[1] - a.points.at(-1)[1]).slice(0, LINES_MAX);
  return all.filter((it) => worst.includes(it));
}

function Partitions({ partitions, members, isShare }) {
  const clients = new Map(members.map((it) => [it.id, it.client]));
  const columns = [
    { title: "Topic", kind: "name clipped", value: (it) => it.topic },
    { title: "Partition", value: (it) => it.partition },
    ...(isShare ? [] : [{ title: "Read by", kind: "clipped minor", value: (it) => clients.get(it.member) }]),
    numbers(isShare ? "First unfinished" : "Committed", (it) => it.committed, number, "minor"),
    numbers("End", (it) => it.end, number, "minor"),
    lagColumn(partitions, (it) => it.lag),
  ];
  const next = (it) => link(["topics", it.topic, "records"], { partition: it.partition, order: "oldest", from: it.committed });
  return html`<${Card} title="Partitions" tools=${html`<span class="quiet minor">A row opens the records that the group reads next</span>`}>
    <${Table} label="Partitions" columns=${columns} rows=${partitions} id=${id} href=${next} pageSize=${25}
      empty=${html`<${Empty} icon="topics" title="The group has no offsets and no partitions" />`} />
  <//>`;
}

/** The value of `ottla group seek --to`, or null if the form is not complete. */
function target({ to, time, offset, shift }) {
  if (to === "time") return time ? `@${new Date(time).toISOString()}` : null;
  if (to === "offset") return offset || null;
  if (to === "shift") return shift ? `current${Number(shift) < 0 ? "" : "+"}${Number(shift)}` : null;
  return to;
}

const PLAN = [
  { title: "Topic", kind: "name clipped", value: (it) => it.topic },
  numbers("Partition", (it) => it.partition),
  numbers("Now", (it) => it.before),
  numbers("New", (it) => it.offset),
  numbers("Change", (it) => it.offset - (it.before ?? it.offset), (it) => (it > 0 ? "+" : "") + number(it)),
];

function Reset({ group, close }) {
  const [form, bind] = useForm({ to: "start", topic: "", time: "", offset: "", shift: "" });
  const to = target(form);
  const plan = useQuery(to && "group/plan", { group: group.group, to, topic: form.topic || null }, { every: 0 });
  const submit = async () => {
    await post("group/seek", { group: group.group, offsets: plan.data });
    return `Set ${counted(plan.data.length, "offset")}`;
  };
  const moved = (sign) => sum(plan.data.map((it) => Math.max(0, sign * (it.offset - (it.before ?? it.offset)))));
  const isIdle = group.members.length === 0;
  return html`<${FormDialog} kind="wide" title="Reset the offsets of ${group.group}" verb="Set offsets" isReady=${isIdle && Boolean(plan.data)} submit=${submit} close=${close}>
    ${!isIdle && html`<${Notice} tone="warn" title="The group has ${counted(group.members.length, "member")}">
      <p class="quiet">Stop its consumers first. They would overwrite the new offsets.</p>
    <//>`}
    <div class="pair">
      <${Field} label="Move to"><select ...${bind("to")}>
        <option value="start">The start</option><option value="end">The end</option><option value="time">A time</option>
        <option value="offset">An offset</option><option value="shift">Some records back or forward</option>
      </select><//>
      <${Field} label="Topic"><select ...${bind("topic")}>
        <option value="">All topics of the group</option>
        ${[...new Set(group.partitions.map((it) => it.topic))].map((it) => html`<option value=${it}>${it}</option>`)}
      </select><//>
    </div>
    ${form.to === "time" && html`<${Field} label="Time"><input required type="datetime-local" step="1" ...${bind("time")} /><//>`}
    ${form.to === "offset" && html`<${Field} label="Offset"><input required type="number" min="0" ...${bind("offset")} /><//>`}
    ${form.to === "shift" && html`<${Field} label="Records" hint="In each partition. A negative number goes back."><input required type="number" ...${bind("shift")} /><//>`}
    ${to && html`<${Loaded} query=${plan}>${(rows) => html`
      <${Card}><${Table} label="Preview" columns=${PLAN} rows=${rows} id=${id} pageSize=${6} /><//>
      <p>The group will read <strong>${counted(moved(-1), "record")}</strong> again and skip <strong>${number(moved(1))}</strong>.
        ${!form.topic && group.uncommitted > 0 && ` This leaves out ${counted(group.uncommitted, "partition")} without a committed offset: choose a topic to set all its partitions.`}
        ${group.group_type === "share" && " It also forgets which later records it has finished."}</p>`}<//>`}
  <//>`;
}
