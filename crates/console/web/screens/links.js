// Links: how far each is, and what remains to be moved.

import { useQuery } from "../api.js";
import { duration, number } from "../format.js";
import { Badge, Card, Empty, Figures, Heading, html, Loaded, Notice } from "../parts/basics.js";
import { numbers, Table } from "../parts/table.js";
import { link } from "../router.js";

/**
 * @typedef {{ topic: string, state: string, lag: number | null, behind_ms: number | null, has_direct_producers: boolean, is_deleted_at_source: boolean, failure: string | null,
 *   partitions: { problem: string | null }[] }} Topic
 * @typedef {{ group: string, state: string, runs_at_source: boolean, waits_here: boolean }} Group
 * @typedef {{ kind: string, name: string, by: string }} Lockout
 * @typedef {{ name: string, state: string, copies: number, held_groups: number, source_cluster: string, offsets_age_ms: number | null,
 *   problems: string[], warnings: string[], blockers: string[], fences: Lockout[], topics: Topic[], groups: Group[] }} Link
 */

/** @type {Record<string, string>} */
const TONES = { copying: "info", forwarding: "info", held: "info", promoted: "good", moved: "good" };

const state = (/** @type {{ state: string }} */ it) => html`<${Badge} tone=${TONES[it.state] ?? "warn"}>${it.state}<//>`;

/** Such a topic knows only an old end of its source. */
const isHalted = (/** @type {Topic} */ it) => it.partitions.some((partition) => partition.problem != null);
const halted = () => html`<${Badge} tone="bad">not copied<//>`;

/** @type {import("../parts/table.js").Column<Topic>[]} */
const TOPICS = [
  { title: "Topic", kind: "name clipped", value: (it) => it.topic, show: (it) => html`<a href=${link(["topics", it.topic])}>${it.topic}</a>` },
  { title: "State", value: (it) => it.state, show: (it) => (isHalted(it) ? halted() : state(it)) },
  numbers("Only at the source", (it) => (isHalted(it) ? null : it.lag)),
  numbers("Behind", (it) => it.behind_ms, duration),
  { title: "Producers at the source", kind: "minor", value: (it) => (it.has_direct_producers ? "Yes" : isHalted(it) ? null : "No") },
  { title: "Note", kind: "clipped", value: (it) => (it.is_deleted_at_source ? "The source has deleted the topic" : it.failure) },
];

/** @type {import("../parts/table.js").Column<Lockout>[]} */
const LOCKOUTS = [
  { title: "Locked at the source", kind: "name clipped", value: (it) => it.name },
  { title: "Kind", value: (it) => it.kind },
  { title: "By", value: (it) => it.by },
];

/** @type {import("../parts/table.js").Column<Group>[]} */
const GROUPS = [
  { title: "Group", kind: "name clipped", value: (it) => it.group },
  { title: "State", value: (it) => it.state, show: state },
  { title: "Members at the source", value: (it) => (it.runs_at_source ? "Yes" : "No") },
  { title: "Members wait here", kind: "minor", value: (it) => (it.waits_here ? "Yes" : "No") },
];

export function Links() {
  const show = (/** @type {Link[]} */ links) => (links.length > 0 ? links.map(card) : html`<${Card}>
    <${Empty} icon="links" title="No links"><code>ottla link create</code> copies topics from another cluster.<//>
  <//>`);
  return html`<${Heading} title="Links" below="Topics and groups that this cluster copies from others" />
    <${Loaded} query=${useQuery("links")}>${show}<//>`;
}

/** @param {Link} it */
function card(it) {
  const facts = {
    "Topics to move": number(it.copies),
    "Groups to move": number(it.held_groups),
    "Age of their offsets": duration(it.offsets_age_ms),
  };
  return html`${it.problems.map((text) => html`<${Notice} tone="bad" title=${`${it.name}: ${text}`} />`)}
    ${it.warnings.map((text) => html`<${Notice} tone="warn" title=${`${it.name}: ${text}`} />`)}
    ${it.blockers.map((text) => html`<${Notice} tone="warn" title=${`${it.name} is not ready for a switch: ${text}`} />`)}
    <${Figures} of=${Object.entries(facts)} />
    <${Card} title=${`${it.name}, from the cluster ${it.source_cluster}`} tools=${it.topics.length > 0 && it.topics.every(isHalted) ? halted() : state(it)}>
      <${Table} label=${`Topics of ${it.name}`} filter=${it.topics.length > 10 && "Filter topics"} columns=${TOPICS} rows=${it.topics}
        id=${(/** @type {Topic} */ row) => row.topic} empty=${html`<${Empty} icon="topics" title="No topic matches" />`} />
      ${it.groups.length > 0 && html`<${Table} label=${`Groups of ${it.name}`} columns=${GROUPS} rows=${it.groups} id=${(/** @type {Group} */ row) => row.group} />`}
      ${it.fences.length > 0 && html`<${Table} label=${`Lockouts of ${it.name}`} columns=${LOCKOUTS} rows=${it.fences} id=${(/** @type {Lockout} */ row) => `${row.kind} ${row.name}`} />`}
    <//>`;
}
