// The changes that need a group without members: the reset of its offsets, and its deletion.

import { useQuery } from "../api.js";
import { counted, number } from "../format.js";
import { Card, Field, html, Notice, useForm } from "../parts/basics.js";
import { Planned } from "../parts/plan.js";
import { numbers, Table } from "../parts/table.js";
import { go } from "../router.js";

/**
 * @typedef {{group: string, members: unknown[], partitions: {topic: string, partition: number}[], movable_topics: string[], uncommitted: number}} Group
 * @typedef {{topic: string, partition: number, before: number | null, offset: number}} NewOffset
 */

/** @type {import("../parts/table.js").Column<NewOffset>[]} */
const PLAN = [
  { title: "Topic", kind: "name clipped", value: (it) => it.topic },
  numbers("Partition", (it) => it.partition),
  numbers("Now", (it) => it.before),
  numbers("New", (it) => it.offset),
  numbers("Change", (it) => (it.before == null ? null : it.offset - it.before), (it) => (Number(it) > 0 ? "+" : "") + number(it)),
];

/**
 * Watches the members. `is_idle` belongs into the arguments of a plan, so that it loads again when the last one has left.
 * @param {Group} shown
 * @param {string} why
 */
function useIdle(shown, why) {
  /** @type {Group} */
  const { members, uncommitted } = useQuery("group", { group: shown.group }, { every: 2000 }).data ?? shown;
  const notice = members.length > 0 && html`<${Notice} tone="warn" title="The group has ${counted(members.length, "member")}">
    <p class="quiet">Stop its consumers first. ${why}</p>
  <//>`;
  return { is_idle: members.length === 0, notice, uncommitted };
}

/**
 * The value of `ottla group seek --to`, or null if the form is not complete.
 * @param {Record<string, string>} form
 */
function target({ to, time, offset, shift }) {
  if (to === "time") return Date.parse(time) ? `@${new Date(time).toISOString()}` : null;
  if (to === "offset") return offset || null;
  if (to === "shift") return shift ? `current${Number(shift) < 0 ? "" : "+"}${Number(shift)}` : null;
  return to;
}

/** @param {{group: Group, close: () => void}} properties */
export function Reset({ group, close }) {
  const topics = group.movable_topics;
  const mayMoveAll = group.partitions.every((it) => topics.includes(it.topic));
  const [form, bind, set] = useForm({ to: "start", topic: mayMoveAll ? "" : topics[0], partition: "", time: "", offset: "", shift: "" });
  const { is_idle, notice, uncommitted } = useIdle(group, "They would overwrite the new offsets.");
  const to = target(form);
  const args = to && { group: group.group, to, topic: form.topic || undefined, partition: form.partition || undefined, is_idle };
  const choose = (/** @type {{target: HTMLSelectElement}} */ { target }) => {
    const [topic, partition = ""] = target.value.split(":");
    set({ topic, partition });
  };
  const details = (/** @type {{rows: NewOffset[]}} */ { rows }) => html`
    <${Card}><${Table} label="Preview" columns=${PLAN} rows=${rows} id=${(/** @type {NewOffset} */ it) => `${it.topic} ${it.partition}`} pageSize=${6} /><//>
    ${!form.topic && uncommitted > 0 && html`<p class="quiet">
      This leaves out ${counted(uncommitted, "partition")} without a committed offset: choose a topic to set all its partitions.
    </p>`}`;
  return html`<${Planned} kind="wide" title="Reset the offsets of ${group.group}" verb="Set offsets" isDangerous=${false} close=${close}
    call="group/seek" from="group/plan" args=${args} sendsRows details=${details} isReady=${() => is_idle}
    done=${(/** @type {NewOffset[]} */ rows) => `Set ${counted(rows.length, "offset")}`}>
    ${notice}
    <div class="pair">
      <${Field} label="Move to"><select ...${bind("to")}>
        <option value="start">The start</option><option value="end">The end</option><option value="time">A time</option>
        <option value="offset">An offset</option><option value="shift">Some records back or forward</option>
      </select><//>
      <${Field} label="Partitions"><select value=${form.partition ? `${form.topic}:${form.partition}` : form.topic} onInput=${choose}>
        ${mayMoveAll && html`<option value="">All of the group</option>`}
        ${topics.map((topic) => html`<optgroup label=${topic}>
          <option value=${topic}>All of ${topic}</option>
          ${group.partitions.filter((it) => it.topic === topic).map((it) => html`<option value="${topic}:${it.partition}">${topic}, partition ${it.partition}</option>`)}
        </optgroup>`)}
      </select><//>
    </div>
    ${form.to === "time" && html`<${TimeField} ...${bind("time")} />`}
    ${form.to === "offset" && html`<${Field} label="Offset"><input required type="number" min="0" ...${bind("offset")} /><//>`}
    ${form.to === "shift" && html`<${Field} label="Records" hint="In each partition, from where the group is when you confirm. A negative number goes back.">
      <input required type="number" ...${bind("shift")} />
    <//>`}
  <//>`;
}

/** @param {object} input */
export const TimeField = (input) => html`<${Field} label="Time" hint="In your time zone, ${Intl.DateTimeFormat().resolvedOptions().timeZone}.">
  <input required type="datetime-local" step="1" max="9999-12-31T00:00" ...${input} />
<//>`;

/** @param {{group: Group, close: () => void}} properties */
export function DeleteGroup({ group, close }) {
  const { is_idle, notice } = useIdle(group, "Only an empty group can be deleted.");
  const done = () => {
    go(["groups"]);
    return `Deleted ${group.group}`;
  };
  return html`<${Planned} title="Delete ${group.group}" verb="Delete group" call="group/delete" args=${{ group: group.group, is_idle }}
    isReady=${() => is_idle} done=${done} close=${close}>${notice}<//>`;
}
