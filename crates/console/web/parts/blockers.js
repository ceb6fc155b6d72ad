// What the lag of a consumer group does not show: the transactions at which it waits, and partitions without a commit.

import { useQuery } from "../api.js";
import { counted, duration, number } from "../format.js";
import { link } from "../router.js";
import { html, Notice } from "./basics.js";

/**
 * @typedef {{ topic: string, partition: number, offset: number, end: number, state: "open" | "hanging" | "unknown",
 *   producer: number | null, id: string | null, began_ms: number | null }} Blocker
 */

/** One transaction can be open in thousands of partitions. */
const PLACES_MAX = 3;

/** @param {{ group: string, group_type: string, unstarted: number }} properties */
export function Blockers({ group, group_type, unstarted }) {
  /** @type {import("../api.js").Query<Blocker[]>} */
  const { data, error } = useQuery(group_type === "share" ? null : "groups/blockers", { group }, { every: 5000 });
  const transactions = Map.groupBy(data ?? [], (it) => `${it.state} ${it.producer}`);
  return html`${[...transactions.values()].map(notice)}
    ${error && html`<p class="quiet">Whether a transaction holds the group back is unknown: ${error.message}</p>`}
    ${unstarted > 0 && html`<p class="quiet">The lag includes all records of ${counted(unstarted, "partition")} in which the members have never committed. The chart does not.</p>`}`;
}

/** @param {Blocker[]} places */
function notice(places) {
  const [{ state, producer, id, began_ms }] = places;
  const [tone, title, advice] = {
    hanging: ["bad", `A hanging transaction of producer ${producer} blocks this group`,
      html`No coordinator will end it. <a href=${link(["transactions", "hanging"])}>Abort it</a>; if it is young, choose “Any age” there.`],
    open: ["warn", `The open transaction of ${id} holds this group back`,
      html`It began ${duration(began_ms == null ? null : Date.now() - began_ms)} ago. Wait for its producer, or <a href=${link(["transactions"])}>abort it</a>.`],
    unknown: ["warn", `An open transaction${producer == null ? "" : ` of producer ${producer}`} holds this group back`,
      "It may be live or hanging. Only a user who may read the topic, and describe all transactional ids, can tell."],
  }[state];
  return html`<${Notice} tone=${tone} title=${title}>
    ${places.slice(0, PLACES_MAX).map((it) => html`<p>
      With <code>read_committed</code>, it cannot read ${counted(it.end - it.offset, "record")} of ${it.topic}-${it.partition}, from offset ${number(it.offset)} on.
    </p>`)}
    ${places.length > PLACES_MAX && html`<p>It also waits in ${counted(places.length - PLACES_MAX, "other partition")}.</p>`}
    <p class="quiet">${advice}</p>
  <//>`;
}
