// The records that a share group has in flight, and their release.

import { post } from "../api.js";
import { capital, counted, duration, sum } from "../format.js";
import { Badge, Card, Empty, html, Notice, sentence } from "../parts/basics.js";
import { Confirm, Opens } from "../parts/dialog.js";
import { actions, numbers, Table } from "../parts/table.js";
import { link } from "../router.js";
import { memberNames } from "./members.js";

const TONES = { acquired: "good", delayed: "warn", dead: "bad" };
const size = (it) => it.last - it.first + 1;
const offsets = (it) => (it.first === it.last ? `${it.first}` : `${it.first}–${it.last}`);
const seconds = (value) => duration(value == null ? null : 1000 * value);
/** A row that changes hands is a new row, so its open dialog closes and cannot release other records than it has named. */
const id = (it) => [it.topic, it.partition, it.first, it.last, it.state, it.member].join(" ");

/** The number of records in `rows`. */
export const records = (rows) => sum(rows.map(size));

export const Warnings = ({ warnings }) => warnings.map((it) => html`<${Notice} tone="warn" title=${sentence(it)} />`);

export function InFlight({ group, in_flight: rows, members, movable_topics }) {
  const clients = memberNames(members);
  const holder = (it) => clients.get(it.member) ?? it.member;
  const columns = [
    { title: "Topic", kind: "name clipped", value: (it) => it.topic },
    { title: "Partition", value: (it) => it.partition },
    { title: "Offsets", value: (it) => it.first, show: offsets },
    { title: "State", value: (it) => it.state, show: (it) => html`<${Badge} tone=${TONES[it.state]}>${capital(it.state)}<//>` },
    { title: "Held by", kind: "clipped", value: holder, show: (it) => it.member && html`<span title=${it.member}>${holder(it)}</span>` },
    numbers("Held for", (it) => it.held_s, seconds),
    numbers("Time left", (it) => it.remaining_s, seconds, "minor"),
    numbers("Deliveries", (it) => it.deliveries),
    actions((it) => (it.remaining_s == null ? "" : html`<${Opens} dialog=${Confirm} kind="small" may=${movable_topics.includes(it.topic)} of=${release(group, it, holder(it))}>Release<//>`)),
  ];
  const open = (it) => link(["topics", it.topic, "records"], { partition: it.partition, order: "oldest", from: it.first });
  return html`<${Card} title="In flight" tools=${html`<span class="quiet minor">Time left is that of the lock or the delay</span>`}>
    <${Table} label="In flight" columns=${columns} rows=${rows} id=${id} href=${open} pageSize=${25}
      empty=${html`<${Empty} icon="topics" title="No record is in flight">Records appear here when a worker has fetched them.<//>`} />
  <//>`;
}

/** The attributes of the dialog that releases a row. */
function release(group, { topic, partition, first, last, member, deliveries }, holder) {
  const what = counted(size({ first, last }), "record");
  const submit = async () => {
    const released = await post("group/release", { group, topic, partition, member, deliveries, offsets: [first, last] });
    return released.length ? `Released ${counted(records(released), "record")}` : "These records have moved on: nothing was changed";
  };
  const text = member
    ? `${holder} loses its lock, and another worker can get the same records. If this was their last delivery, they are given up.`
    : "The wait ends, and workers get the records now. Records that were never delivered lose one of their deliveries.";
  return { title: `Release ${what} of ${topic}-${partition}`, verb: "Release records", text, submit };
}
