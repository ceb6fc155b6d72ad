// The members of a group, and what each of them reads.

import { sum } from "../format.js";
import { Card, Empty, html } from "../parts/basics.js";
import { numbers, Table } from "../parts/table.js";

/**
 * @typedef {{id: string, instance: string | null, client: string, host: string, partitions: number}} Member
 * @typedef {{topic: string, partition: number, lag: number | null, member: string | null}} Partition
 */

/**
 * A short name for each member id. Many programs leave the client id at its default, so it alone may tell nothing.
 * @param {Member[]} members
 */
export function memberNames(members) {
  const byClient = Map.groupBy(members, (it) => it.client);
  const name = (/** @type {Member} */ it) => (byClient.get(it.client)?.length === 1 ? it.client : `${it.client} (${it.instance ?? `…${it.id.slice(-6)}`})`);
  return new Map(members.map((it) => [it.id, name(it)]));
}

/**
 * Such as `orders: 0, 3; payments: 1`.
 * @param {Partition[]} partitions
 */
const listed = (partitions) => [...Map.groupBy(partitions, (it) => it.topic)].map(([topic, all]) => `${topic}: ${all.map((it) => it.partition).join(", ")}`).join("; ");

/**
 * The members of a share group read the same partitions, so they have no partitions or lag of their own.
 * @param {{members: Member[], partitions: Partition[], isShare: boolean}} properties
 */
export function Members({ members, partitions, isShare }) {
  const [names, byMember] = [memberNames(members), Map.groupBy(partitions, (it) => it.member)];
  const own = (/** @type {Member} */ it) => byMember.get(it.id) ?? [];
  /** @type {import("../parts/table.js").Column<Member>[]} */
  const columns = [
    { title: "Client", kind: "name clipped", value: (it) => names.get(it.id) },
    { title: "Host", kind: "mono minor", value: (it) => it.host },
    { title: "Member id", kind: "mono clipped minor", value: (it) => it.id, show: (it) => html`<span title=${it.id}>${it.id}</span>` },
    { title: "Instance id", kind: "clipped minor", value: (it) => it.instance },
    numbers("Partitions", (it) => it.partitions, undefined, isShare ? "" : "minor"),
  ];
  if (!isShare) {
    columns.push({ title: "Reads", kind: "wraps", value: (it) => listed(own(it)) || null }, numbers("Lag", (it) => sum(own(it).map(({ lag }) => lag))));
  }
  return html`<${Card} title="Members">
    <${Table} label="Members" filter=${members.length > 10 && "Filter members"} columns=${columns} rows=${members} id=${(/** @type {Member} */ it) => it.id}
      empty=${html`<${Empty} icon="groups" title="No consumer is running" />`} />
  <//>`;
}
