// The list of groups.

import { useQuery } from "../api.js";
import { capital, counted, number, sum } from "../format.js";
import { Badge, Card, Empty, Heading, html, Loaded, Meter } from "../parts/basics.js";
import { Table } from "../parts/table.js";
import { link } from "../router.js";

/** Null if the group has no offsets, or its lag in some topic is not known. */
export function totalLag({ lags }) {
  const all = Object.values(lags);
  return all.length && !all.includes(null) ? sum(all) : null;
}

export const stateBadge = ({ state }) => html`<${Badge} tone=${state === "Stable" ? "good" : ["Empty", "Dead"].includes(state) ? null : "warn"}>${state}<//>`;

export const PARTIAL_LAG = "A lag with + leaves out partitions without a committed offset.";

const UNKNOWN_LAG = "Some lags are unknown: a leader or a coordinator does not answer, or you may not read the group's offsets.";

/** A column with a bar for each lag. `isPartial` tells whether the lag of a row leaves out partitions. */
export function lagColumn(rows, value, isPartial) {
  const most = rows.reduce((most, it) => Math.max(most, value(it) ?? 0), 0);
  return { title: "Lag", kind: "number", value, show: (it) => html`${number(value(it))}${isPartial?.(it) && "+"}<${Meter} tone="warn" part=${value(it) / most} />` };
}

/** A name that a shell takes as one word, and that is no option. The name comes from the URL, so it can be anything. */
const PLAIN_TOPIC = /^[\w.][\w.-]*$/;

/** With `topic`, only the groups that read it, and their lag in it. */
export function GroupTable({ query, topic }) {
  return html`<${Loaded} query=${query}>${(groups) => {
    const rows = topic ? groups.filter((it) => Object.hasOwn(it.lags, topic)) : groups;
    const lag = topic ? (it) => it.lags[topic] : totalLag;
    const isPartial = (it) => lag(it) != null && (topic ? it.uncommitted_by_topic[topic] : it.uncommitted) > 0;
    const columns = [
      { title: "Group", kind: "name clipped", value: (it) => it.group },
      { title: "State", value: (it) => it.state, show: stateBadge },
      { title: "Type", kind: "minor", value: (it) => capital(it.group_type) },
      { title: "Topics", kind: "clipped minor", value: (it) => Object.keys(it.lags).sort().join(", ") || null },
      lagColumn(rows, lag, isPartial),
    ];
    return html`<${Card}>
      <${Table} label="Groups" filter=${rows.length > 0 && "Filter groups"} columns=${columns} rows=${rows} id=${(it) => it.group}
        href=${(it) => link(["groups", it.group])}
        empty=${html`<${Empty} icon="groups" title=${topic ? "No group has offsets in this topic" : "No groups yet"}>
          A group appears when its first consumer starts: <code>ottla consume ${PLAIN_TOPIC.test(topic ?? "") ? topic : "TOPIC"} -g billing</code>
        <//>`} />
      ${rows.some((it) => !it.has_whole_lag) && html`<footer><span>${UNKNOWN_LAG}</span></footer>`}
      ${rows.some(isPartial) && html`<footer><span>${PARTIAL_LAG}</span></footer>`}
    <//>`;
  }}<//>`;
}

export function Groups() {
  const query = useQuery("groups");
  return html`<${Heading} title="Groups" below=${query.data ? counted(query.data.length, "group") : "\u00a0"} /><${GroupTable} query=${query} />`;
}
