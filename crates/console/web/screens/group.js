// One group: its lag, partitions and members, and its changes. A share group also has records in flight and dead letters.

import { useQuery } from "../api.js";
import { capital, counted, number } from "../format.js";
import { Card, Empty, Figures, Heading, html, Loaded } from "../parts/basics.js";
import { Blockers } from "../parts/blockers.js";
import { ChartCard } from "../parts/chart.js";
import { Opens } from "../parts/dialog.js";
import { numbers, Table } from "../parts/table.js";
import { link } from "../router.js";
import { lagColumn, stateBadge } from "./groups.js";
import { DeadLetters } from "./letters.js";
import { memberNames, Members } from "./members.js";
import { InFlight, records, Warnings } from "./queue.js";
import { DeleteGroup, Reset } from "./reset.js";

const LINES_MAX = 6;
const id = (it) => `${it.topic} ${it.partition}`;

export function Group({ name }) {
  const query = useQuery("group", { group: name }, { every: 2000 });
  const group = query.data;
  const isShare = group?.group_type === "share";
  return html`<${Heading} title=${name} parent="Groups" badge=${group && stateBadge(group)} below=${group?.last_rebalance && `Last rebalance: ${group.last_rebalance}`}>
      ${group && html`
        <${Opens} dialog=${DeleteGroup} of=${{ group }} may=${group.may["group/delete"]} kind="danger">Delete<//>
        <${Opens} dialog=${Reset} of=${{ group }} may=${group.movable_topics.length > 0}>Reset offsets<//>`}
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
      ${isShare && html`<${InFlight} ...${group} /><${DeadLetters} group=${name} />`}
      <${ChartCard} title="Lag over time" format=${number} series=${lines(group.history)} empty="The chart begins a few seconds after the first commit" />
      <${Partitions} ...${group} isShare=${isShare} />
      <${Members} ...${group} isShare=${isShare} />`}<//>`;
}

/** The topics with the most lag, by name. */
function lines(history) {
  const all = Object.entries(history).map(([name, points]) => ({ name, points }));
  const worst = all.toSorted((a, b) => b.points.at(-1)[1] - a.points.at(-1)[1]).slice(0, LINES_MAX);
  return all.filter((it) => worst.includes(it));
}

function Partitions({ partitions, members, isShare }) {
  const [clients, hosts] = [memberNames(members), new Map(members.map((it) => [it.id, it.host]))];
  const columns = [
    { title: "Topic", kind: "name clipped", value: (it) => it.topic },
    { title: "Partition", value: (it) => it.partition },
    ...(isShare ? [] : [{ title: "Read by", kind: "clipped minor", value: (it) => clients.get(it.member),
      show: (it) => it.member && html`<span title=${it.member}>${clients.get(it.member)} <span class="quiet">${hosts.get(it.member)}</span></span>` }]),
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
