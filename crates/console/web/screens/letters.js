// The dead letters of a share group: their causes, their originals, and their redrive.

import { useQuery } from "../api.js";
import { counted, time } from "../format.js";
import { Card, Empty, html, Loaded } from "../parts/basics.js";
import { Opens } from "../parts/dialog.js";
import { Planned } from "../parts/plan.js";
import { numbers, Table } from "../parts/table.js";
import { link } from "../router.js";

/**
 * @typedef {{partition: number, offset: number, timestamp: number, group: string | null, cause: string | null, deliveries: number | null,
 *   original_topic: string | null, original_partition: number | null, original_offset: number | null}} Letter
 * @typedef {{topic: string, topic_id: string, count: number, letters: Letter[], may: Record<string, boolean>}} Letters
 * @typedef {{topic: string, partition: number, letters: number}} Redriven
 */

/**
 * @param {string} topic
 * @param {number | null} partition
 * @param {number | null} offset
 */
const record = (topic, partition, offset) => link(["topics", topic, "records"], { record: `${partition}@${offset}` });

/** @type {import("../parts/table.js").Column<Letter>[]} */
const LETTERS = [
  { title: "Letter", kind: "name", show: (it) => `${it.partition}@${it.offset}` },
  { title: "Given up", kind: "minor", value: (it) => it.timestamp, show: (it) => time(it.timestamp) },
  { title: "Group", kind: "clipped minor", value: (it) => it.group },
  { title: "Cause", kind: "wraps", value: (it) => it.cause },
  numbers("Deliveries", (it) => it.deliveries, undefined, "minor"),
  { title: "Original", kind: "clipped", value: (it) => it.original_topic, show: ({ original_topic: topic, original_partition: partition, original_offset: offset }) =>
    (topic == null || partition == null || offset == null ? null : html`<a href=${record(topic, partition, offset)}>${topic}-${partition}, offset ${offset}</a>`) },
];

/** @type {import("../parts/table.js").Column<Redriven>[]} */
const PLAN = [
  { title: "To topic", kind: "name clipped", value: (it) => it.topic },
  numbers("Partition", (it) => it.partition),
  numbers("Letters", (it) => it.letters),
];

/** @param {{group: string}} properties */
export function DeadLetters({ group }) {
  /** @type {import("../api.js").Query<Letters | null>} */
  const query = useQuery("group/letters", { group }, { every: 5000 });
  const found = query.data;
  const tools = found && html`<div class="row">
    <a href=${link(["topics", found.topic])}>${counted(found.count, "letter")} in ${found.topic}</a>
    <${Opens} dialog=${Redrive} of=${found} may=${found.may["topic/redrive"] && found.count > 0} kind="small">Redrive<//>
  </div>`;
  return html`<${Card} title="Dead letters" tools=${tools}><${Loaded} query=${query}>${() => (found
    ? html`<${Table} label="Dead letters" columns=${LETTERS} rows=${found.letters} id=${(/** @type {Letter} */ it) => `${it.partition} ${it.offset}`} pageSize=${10}
        href=${(/** @type {Letter} */ it) => record(found.topic, it.partition, it.offset)} empty=${html`<${Empty} icon="good" title="No dead letters" />`} />`
    : html`<${Empty} icon="topics" title="The group has no dead-letter topic">
        To keep the records that it gives up, set <code>errors.deadletterqueue.topic.name</code> for it.
      <//>`)}<//><//>`;
}

/** @param {Letters & {close: () => void}} properties */
function Redrive({ topic, topic_id, close }) {
  const details = (/** @type {{rows: Redriven[]}} */ { rows }) => html`<${Card}>
    <${Table} label="Preview" columns=${PLAN} rows=${rows} id=${(/** @type {Redriven} */ it) => `${it.topic} ${it.partition}`} pageSize=${6} />
  <//>`;
  return html`<${Planned} title="Redrive the letters of ${topic}" verb="Move letters" isDangerous=${false} call="topic/redrive" args=${{ topic, topic_id }}
    details=${details} done=${(/** @type {{moved: number}} */ it) => `Moved ${counted(it.moved, "letter")}`} close=${close} />`;
}
