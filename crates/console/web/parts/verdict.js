// The health of the cluster: one sentence, and the findings behind it. The node judges, and this only shows.

import { counted } from "../format.js";
import { link } from "../router.js";
import { html, Notice, sentence } from "./basics.js";

/** @typedef {{ severity: string, what: string, next: string, part: string, subject: string | null }} Finding */

/** @type {Record<string, [string, string]>} */
const FAILURES = {
  degraded: ["warn", "Degraded: the cluster works, but has less to spare"],
  broken: ["bad", "Broken: a part of the cluster cannot be used"],
};
const SEVERITIES = ["broken", "degraded", "stalled", "late", "unknown", "risk"];
/** @type {Record<string, string>} */
const LABELS = { stalled: "Stalled: ", late: "Late: ", unknown: "Unknown: ", risk: "Warning: " };
/**
 * For each part: what it has one or more of, and the screen with the details.
 * @type {Record<string, [string, (subject: string | null) => string[]]>}
 */
const PARTS = {
  bucket: ["bucket", () => ["nodes"]],
  links: ["link", () => ["links"]],
  connectors: ["connector", (it) => (it == null ? ["connectors"] : ["connectors", it])],
  transactions: ["transaction", () => ["transactions", "hanging"]],
  groups: ["group", (it) => (it == null ? ["groups"] : ["groups", it])],
  queues: ["queue", (it) => (it == null ? ["groups"] : ["groups", it])],
};
/** Of each part but the cluster. Its screen has the others. */
const FINDINGS_MAX = 6;

/**
 * `findings` is null for a user who may not describe the cluster.
 * @param {{ status: string, findings: Finding[] | null, restart_advice: string | null, isStale: boolean,
 *   flow: import("../api.js").Query<Finding[]> }} properties
 */
export function Verdict({ status, findings, restart_advice, isStale, flow }) {
  const all = [...(findings ?? []), ...(flow.error ? [] : (flow.data ?? []))];
  const [tone, title] = FAILURES[status] ?? (isStale ? ["warn", "The present state is unknown"] : headline(all, flow, findings != null));
  const rank = (/** @type {Finding} */ it) => Math.max(1, SEVERITIES.indexOf(it.severity));
  const byRank = (/** @type {Finding[]} */ some) => some.toSorted((a, b) => rank(a) - rank(b));
  const parts = [...Map.groupBy(byRank(all), (it) => it.part)];
  const shown = byRank(parts.flatMap(([part, own]) => (part in PARTS ? own.slice(0, FINDINGS_MAX) : own)));
  return html`<${Notice} tone=${tone} title=${title}>
    ${!isStale && html`<p class="quiet">${sentence(restart_advice ?? "the details need the right Describe on the cluster")}.</p>`}
    ${flow.error && html`<p>${sentence(flow.error.message)}</p>`}
    ${shown.length > 0 && html`<ul>${shown.map(item)}</ul>`}
    ${shown.length < all.length && html`<p class="quiet"><code>ottla cluster health</code> has ${counted(all.length - shown.length, "more finding")}.</p>`}
  <//>`;
}

/**
 * For a cluster whose nodes are well. It is healthy only if all else was checked.
 * @param {Finding[]} findings
 * @param {import("../api.js").Query<Finding[]>} flow
 * @param {boolean} seesAll
 */
function headline(findings, flow, seesAll) {
  const troubles = findings.filter((it) => it.severity === "stalled" || it.severity === "late" || it.part === "connectors");
  if (troubles.length > 0) {
    const parts = [...Map.groupBy(troubles, (it) => it.part)].map(([part, own]) => {
      const subjects = new Set(own.map((it) => it.subject));
      return subjects.has(null) ? `the ${part}` : counted(subjects.size, PARTS[part][0]);
    });
    const verb = parts.length === 1 && !parts[0].endsWith("s") ? "needs" : "need";
    const tone = troubles.some((it) => it.severity === "stalled") ? "bad" : "warn";
    return [tone, `The nodes are well, but ${new Intl.ListFormat("en").format(parts)} ${verb} attention`];
  }
  if (flow.error || findings.some((it) => it.severity === "unknown")) return ["warn", "Nothing is known to have failed, but not everything could be checked"];
  if (!flow.data) return ["info", "The nodes are well. Checking the rest"];
  return seesAll ? ["good", "Healthy: all nodes run, and all replicas are in sync"] : ["info", "The nodes are well, and so is all that you may see"];
}

/** @param {Finding} finding */
const item = ({ severity, what, next, part, subject }) => html`<li>
  <p>${severity in LABELS && html`<strong>${LABELS[severity]}</strong>`}${sentence(what)}</p>
  <p class="quiet">${next && html`${sentence(next)} `}${part in PARTS && html`${next && "· "}<a href=${link(PARTS[part][1](subject))}>${subject ?? `Show the ${part}`}</a>`}</p>
</li>`;
