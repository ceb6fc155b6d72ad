// Deletes the old records of a topic.

import { counted } from "../format.js";
import { Card, Field, html, useForm } from "../parts/basics.js";
import { Planned } from "../parts/plan.js";
import { numbers, Table } from "../parts/table.js";
import { TimeField } from "./reset.js";

/** @typedef {{partition: number, start_before: number, start: number, removed: number}} Trimmed */

/** @type {import("../parts/table.js").Column<Trimmed>[]} */
const PLAN = [
  { title: "Partition", kind: "name", value: (it) => it.partition },
  numbers("Start now", (it) => it.start_before),
  numbers("New start", (it) => it.start),
  numbers("Deleted", (it) => it.removed),
];

/** @param {{rows: Trimmed[]}} plan */
const removed = ({ rows }) => rows.reduce((sum, it) => sum + it.removed, 0);

/**
 * The value of `ottla topic trim --before`, or null if the form is not complete.
 * @param {Record<string, string>} form
 */
function before({ which, time, offset }) {
  if (which === "time") return Date.parse(time) ? `@${new Date(time).toISOString()}` : null;
  return which === "offset" ? offset || null : "end";
}

/** @param {{topic: {topic: string, id: string, partitions: {partition: number}[]}, close: () => void}} properties */
export function Trim({ topic, close }) {
  const [form, bind] = useForm({ which: "time", partition: "", time: "", offset: "" });
  const args = before(form) && { topic: topic.topic, topic_id: topic.id, before: before(form), partition: form.partition || undefined };
  const details = (/** @type {{rows: Trimmed[]}} */ plan) => html`
    <${Card}><${Table} label="Preview" columns=${PLAN} rows=${plan.rows} id=${(/** @type {Trimmed} */ it) => it.partition} pageSize=${6} /><//>
    <p>This deletes <strong>${counted(removed(plan), "record")}</strong>, even if groups have not read them. It cannot be undone.</p>`;
  return html`<${Planned} kind="wide" title="Delete records of ${topic.topic}" verb="Delete records" close=${close}
    call="topic/trim" args=${args} sendsRows details=${details} isReady=${(/** @type {{rows: Trimmed[]}} */ plan) => removed(plan) > 0}
    done=${(/** @type {{removed: number}} */ it) => `Deleted ${counted(it.removed, "record")}`}>
    <div class="pair">
      <${Field} label="Records"><select ...${bind("which")}>
        <option value="time">Before a time</option><option value="offset">Before an offset</option><option value="all">All that are there now</option>
      </select><//>
      <${Field} label="Partition"><select ...${bind("partition")}>
        <option value="">All partitions</option>
        ${topic.partitions.map((it) => html`<option value=${it.partition}>Partition ${it.partition}</option>`)}
      </select><//>
    </div>
    ${form.which === "time" && html`<${TimeField} ...${bind("time")} />`}
    ${form.which === "offset" && html`<${Field} label="Offset" hint="The first one to keep."><input required type="number" min="0" ...${bind("offset")} /><//>`}
  <//>`;
}
