// The connectors of Connect, and their tasks.

import { post, useQuery } from "../api.js";
import { bytes, capital, counted, duration, number, sum, time } from "../format.js";
import { Badge, Card, Empty, Facts, Figures, Heading, html, Loaded, Notice } from "../parts/basics.js";
import { FormDialog, Opens } from "../parts/dialog.js";
import { numbers, Table } from "../parts/table.js";
import { link } from "../router.js";

/**
 * @typedef {{is_stall: boolean, subject: string, cause: string, remedy: string}} Trouble
 * @typedef {{id: number, state: string, worker_id: string, restarts: number | null, last_error: string | null, last_error_ms: number | null,
 *   lag: number | null, lag_ms: number | null, gauges: Record<string, number>, troubles: Trouble[]}} Task
 * @typedef {{name: string, type: string, connector: {state: string}, tasks: Task[]}} Status
 */

/** @type {Record<string, string>} */
const TONES = { RUNNING: "good", FAILED: "bad", STALLED: "bad", WARNING: "warn", RESTARTING: "warn", UNASSIGNED: "warn" };
/** A connector has the first of these states that one of its tasks has. */
const TROUBLES = ["FAILED", "STALLED", "RESTARTING", "WARNING", "UNASSIGNED"];
/** @type {Record<string, [string, string, string]>} */
const ACTIONS = {
  restart: ["Restart", "Restarted", "Its tasks end, and continue at their offsets."],
  pause: ["Pause", "Paused", "It moves no records until it is resumed. Meanwhile a topic can delete unread records, and a database keeps its log for a source."],
  resume: ["Resume", "Resumed", "Its tasks continue at their offsets."],
};

/** @param {Task} task */
function stateOfTask({ state, troubles }) {
  if (state === "FAILED" || troubles.length === 0) return state;
  return troubles.some((it) => it.is_stall) ? "STALLED" : "WARNING";
}

/** @param {Status} status */
const stateOf = ({ connector, tasks }) => TROUBLES.find((state) => tasks.some((it) => stateOfTask(it) === state)) ?? connector.state;
/** @param {string} state */
const badge = (state) => html`<${Badge} tone=${TONES[state]}>${capital(state.toLowerCase())}<//>`;
/** @param {Task[]} tasks */
const running = (tasks) => `${tasks.filter((it) => it.state === "RUNNING").length} of ${tasks.length}`;
/** @param {Task[]} tasks */
const lastFailed = (tasks) => tasks.filter((it) => it.last_error != null).sort((a, b) => Number(b.last_error_ms) - Number(a.last_error_ms))[0];

/**
 * Sinks count records, and sources measure time.
 * @param {Task[]} tasks
 */
function lagOf(tasks) {
  const times = tasks.map((it) => it.lag_ms).filter((it) => it != null);
  if (times.length) return Math.max(...times) < 1000 ? `${Math.max(...times)} ms` : duration(Math.max(...times));
  const records = tasks.length ? sum(tasks.map((it) => it.lag)) : null;
  return records == null ? "–" : counted(records, "record");
}

/** @param {Task | undefined} task */
const errorOf = (task) => task?.last_error && html`${task.last_error}<p class="quiet"><small>${time(task.last_error_ms)}</small></p>`;

/** @type {import("../parts/table.js").Column<Status>[]} */
const CONNECTORS = [
  { title: "Connector", kind: "name clipped", value: (it) => it.name },
  { title: "Type", kind: "minor", value: (it) => capital(it.type) },
  { title: "State", value: stateOf, show: (it) => badge(stateOf(it)) },
  { title: "Running tasks", kind: "number minor", show: (it) => running(it.tasks) },
  { title: "Lag", kind: "number", show: (it) => lagOf(it.tasks) },
  { title: "Last error", kind: "wraps minor", value: (it) => lastFailed(it.tasks)?.last_error, show: (it) => errorOf(lastFailed(it.tasks)) },
];

/** @param {Trouble} trouble */
const describe = ({ subject, cause }) => (subject ? `${subject}: ${cause}` : cause);

export function Connectors() {
  return html`<${Heading} title="Connectors" />
    <${Loaded} query=${useQuery("connectors")}>${(/** @type {Status[]} */ rows) => html`<${Card}>
      <${Table} label="Connectors" filter=${rows.length > 0 && "Filter connectors"} columns=${CONNECTORS} rows=${rows}
        id=${(/** @type {Status} */ it) => it.name} href=${(/** @type {Status} */ it) => link(["connectors", it.name])}
        empty=${html`<${Empty} icon="connectors" title="No connectors">The REST API of a worker or <code>ottla-connect run FILE</code> adds one.<//>`} />
    <//>`}<//>`;
}

/** @type {import("../parts/table.js").Column<Task>[]} */
const TASKS = [
  numbers("Task", (it) => it.id, String),
  { title: "State", value: stateOfTask, show: (it) => badge(stateOfTask(it)) },
  { title: "Worker", kind: "clipped minor", value: (it) => it.worker_id || null },
  numbers("Restarts", (it) => it.restarts, number, "minor"),
  { title: "Lag", kind: "number minor", show: (it) => lagOf([it]) },
  { title: "Last error", kind: "wraps", show: errorOf },
];

/** @param {{name: string}} properties */
export function Connector({ name }) {
  /** @type {import("../api.js").Query<Status[]>} */
  const query = useQuery("connectors");
  const connector = query.data?.find((it) => it.name === name);
  return html`<${Heading} title=${name} parent="Connectors" badge=${connector && badge(stateOf(connector))}>
      ${connector && (connector.connector.state === "RUNNING" ? ["restart", "pause"] : ["resume"]).map((action) =>
        html`<${Opens} key=${action} dialog=${Change} of=${{ name, action }} may="connectors/change">${ACTIONS[action][0]}<//>`)}
    <//>
    <${Loaded} query=${query}>${() => (connector
      ? html`<${Details} connector=${connector} />`
      : html`<div class="card"><${Empty} icon="connectors" title="There is no such connector" /></div>`)}<//>`;
}

/** @param {{name: string, action: string, close: () => void}} properties */
function Change({ name, action, close }) {
  const [verb, past, text] = ACTIONS[action];
  const submit = async () => {
    await post("connectors/change", { name, action });
    return `${past} ${name}`;
  };
  return html`<${FormDialog} title="${verb} ${name}" verb="${verb} connector" submit=${submit} close=${close}><p>${text}</p><//>`;
}

/** @param {{connector: Status}} properties */
function Details({ connector: { type, tasks } }) {
  const gauges = tasks.flatMap((task) =>
    Object.entries(task.gauges).map(([name, value]) => [`${name} of task ${task.id}`, name.endsWith("_bytes") ? bytes(value) : number(value)]));
  return html`
    ${tasks.flatMap((task) => task.troubles.map((it) => html`
      <${Notice} tone=${it.is_stall ? "bad" : "warn"} title="Task ${task.id} ${it.is_stall ? "is stalled" : "has a warning"}">
        <p>${describe(it)}</p><p class="quiet">${it.remedy}</p>
      <//>`))}
    <${Figures} of=${[["Type", capital(type)], ["Running tasks", running(tasks)], ["Lag", lagOf(tasks)], ["Restarts", number(sum(tasks.map((it) => it.restarts)))]]} />
    <${Card} title="Tasks">
      <${Table} label="Tasks" columns=${TASKS} rows=${tasks} id=${(/** @type {Task} */ it) => it.id}
        empty=${html`<${Empty} icon="connectors" title="A stopped connector has no tasks" />`} />
    <//>
    ${gauges.length > 0 && html`<${Card} title="What the tasks report"><${Facts} of=${gauges} /><//>`}`;
}
