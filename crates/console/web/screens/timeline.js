// Who led what and when, and which replicas were in sync.

import { useQuery } from "../api.js";
import { capital, clock, counted, number, time } from "../format.js";
import { Badge, Card, Check, Choice, Empty, Finder, Heading, html, Loaded } from "../parts/basics.js";
import { colour, percent, Swatch, Times } from "../parts/chart.js";
import { Table } from "../parts/table.js";
import { link, useWishes } from "../router.js";

const LANES_MAX = 24;
const SPANS = { "5m": [300_000, "5 min"], "1h": [3_600_000, "1 h"], "24h": [86_400_000, "24 h"], "": [Infinity, "All"] };
/** Changes of one node that are further apart get a line each. */
const EPISODE_GAP_MS = 60_000;
const TONES = { active: "good", drained: "warn", stopping: "warn", fenced: "bad" };

export const Timeline = () => html`<${Heading} title="Timeline" below="Leaders, in-sync replicas and nodes, as this node has seen them change" /><${Changes} />`;

export function Changes({ topic }) {
  const query = useQuery("timeline", { topic });
  const [wishes, wish] = useWishes();
  const span = Object.hasOwn(SPANS, wishes.span) ? wishes.span : "";
  const words = (wishes.filter ?? "").toLowerCase().split(/\s+/).filter(Boolean);
  const matches = (it) => words.every((word) => [subject(it), ...describe(it).slice(1)].join(" ").toLowerCase().includes(word));
  return html`<${Loaded} query=${query}>${(seen) => {
    const from = Math.max(seen.since, seen.now - SPANS[span][0]);
    const changes = seen.changes.map((it, index) => ({ ...it, index })).filter((it) => it.at >= from);
    const rows = words.length > 0 || wishes.each ? changes.filter(matches) : fold(changes);
    const spans = Object.entries(SPANS).map(([name, [, text]]) => [name, text]);
    const tools = html`<${Finder} label="Filter changes" value=${wishes.filter ?? ""} set=${(filter) => wish({ filter })} />
      ${words.length === 0 && html`<${Check} label="Each partition" value=${Boolean(wishes.each)} set=${(isSet) => wish({ each: isSet ? "yes" : null })} />`}`;
    return html`<${Card} title="Since ${time(from).slice(0, -4)}" tools=${html`<${Choice} label="Time span" of=${spans} value=${span} set=${(it) => wish({ span: it })} />`}>
        <div class="inside"><${Lanes} ...${seen} changes=${changes} from=${from} /></div>
      <//>
      <${Card} title="Changes"><${Table} label="Changes" tools=${(changes.length > 0 || words.length > 0) && tools} columns=${COLUMNS} rows=${rows.toReversed()} id=${(it) => it.index}
        empty=${changes.length > 0 ? html`<${Empty} icon="search" title="Nothing matches the filter" />`
          : html`<${Empty} icon="timeline" title="Nothing has changed">Elections, replicas that fall behind, and nodes that stop appear here.<//>`} /><//>`;
  }}<//>`;
}

/** The node that a change is about, and whether it leaves or comes back. Null if there is no single one. */
function cause({ kind, node, before, after }) {
  if (kind === "node") return { node, isBack: after === "active" };
  if (kind === "controller" || String(before.replicas) !== String(after.replicas)) return null;
  const left = before.isr.filter((it) => !after.isr.includes(it));
  const joined = after.isr.filter((it) => !before.isr.includes(it));
  if (left.length + joined.length > 1) return null;
  if (left.length > 0 || after.leader < 0) return { node: left[0] ?? before.leader, isBack: false };
  return { node: joined[0] ?? after.leader, isBack: true };
}

/** Makes one line of all that follows from a node's failure, and one of its return. */
function fold(changes) {
  const [episodes, latest] = [[], new Map()];
  for (const change of changes) {
    const found = cause(change);
    let episode = found && latest.get(found.node);
    // A node can flap, and each time counts.
    if (!episode || episode.isBack !== found.isBack || change.at - episode.changes.at(-1).at > EPISODE_GAP_MS) {
      episodes.push((episode = { ...found, changes: [] }));
      if (found) latest.set(found.node, episode);
    }
    episode.changes.push(change);
  }
  return episodes.map((it) => (it.changes.length === 1 ? it.changes[0] : { ...it, kind: "episode", at: it.changes[0].at, index: it.changes[0].index }));
}

function describeEpisode({ node, isBack, changes }) {
  const states = changes.filter((it) => it.kind === "node");
  const partitions = changes.filter((it) => it.kind === "partition");
  const count = (check) => new Set(partitions.filter(({ before, after }) => check(before, after)).map(subject)).size;
  const [isrs, leaders, leaderless] = [
    count((before, after) => before.isr.includes(node) !== after.isr.includes(node)),
    count((before, after) => before.leader !== after.leader && after.leader >= 0),
    count((before, after) => before.leader >= 0 && after.leader < 0),
  ];
  const details = [
    states.length > 0 && capital([states[0].before, ...states.map((it) => it.after)].join(" → ")),
    isrs > 0 && `${isBack ? "Joined" : "Left"} the ISR of ${counted(isrs, "partition")}`,
    leaders > 0 && counted(leaders, "new leader"),
    leaderless > 0 && `${number(leaderless)} without a leader`,
  ].filter(Boolean).join(" · ");
  const state = states.at(-1)?.after;
  if (state) return [TONES[state], capital(state), details];
  return isBack ? ["good", isrs > 0 ? "In sync" : "Leads again", details] : [leaderless > 0 ? "bad" : "warn", "Not in sync", details];
}

const subject = (it) => ({ partition: `${it.topic}-${it.partition}`, controller: "Controller" })[it.kind] ?? `Node ${it.node}`;
const nodeName = (id) => (id == null || id < 0 ? "none" : `node ${id}`);

/** The tone, the name and the details of a change. */
function describe(change) {
  const { kind, before, after, epoch } = change;
  if (kind === "episode") return describeEpisode(change);
  if (kind === "node") return [TONES[after], capital(after), `${capital(before)} → ${after}`];
  if (kind === "controller") {
    const details = `${capital(nodeName(before))} → ${nodeName(after)}${epoch == null ? "" : `, epoch ${epoch}`}`;
    return after == null ? ["bad", "No controller", details] : ["info", "Election", details];
  }
  const moved = (name, part) => String(before[part]) !== String(after[part]) && `${name} ${before[part].join(", ") || "none"} → ${after[part].join(", ") || "none"}`;
  const isElected = before.leader !== after.leader;
  const leader = isElected && `${capital(nodeName(before.leader))} → ${nodeName(after.leader)}, epoch ${after.epoch}`;
  const details = [leader, moved("ISR", "isr"), moved("Replicas", "replicas")].filter(Boolean).join(" · ");
  if (isElected) return after.leader < 0 ? ["bad", "No leader", details] : ["info", "New leader", details];
  if (moved("Replicas", "replicas")) return ["info", "Reassigned", details];
  return after.isr.length < before.isr.length ? ["warn", "ISR shrank", details] : ["good", after.isr.length > before.isr.length ? "ISR grew" : "ISR changed", details];
}

const COLUMNS = [
  { title: "Time", kind: "quiet", show: (it) => time(it.at) },
  { title: "Of", kind: "name clipped", value: subject },
  { title: "Change", value: (it) => describe(it)[1], show: (it) => html`<${Badge} tone=${describe(it)[0]}>${describe(it)[1]}<//>` },
  { title: "Details", value: (it) => describe(it)[2] },
];

function Lanes({ nodes, controller, controlled, changes, from, now }) {
  const nodeColour = (id) => colour(Math.max(0, nodes.findIndex((it) => it.node === id)));
  const led = (id) => (id == null || id < 0 ? { tone: "var(--bad)", text: "No leader" } : { tone: nodeColour(id), text: `Node ${id}` });
  const ofPartition = (it) => ({ ...led(it.leader), isHatched: it.isr.length < it.replicas.length, more: `, in sync: ${it.isr.join(", ")}` });
  const ofNode = (state) => ({ tone: `var(--${TONES[state] ?? "quiet"})`, text: capital(state) });
  const ofController = (id) => (id == null ? { tone: "var(--bad)", text: "No controller" } : led(id));
  const blind = controlled.flatMap(([at, has], index) => (has ? [] : [[Math.max(from, at), controlled[index + 1]?.[0] ?? now]])).filter(([, until]) => until > from);
  const groups = Map.groupBy(changes, (it) => `${it.kind} ${subject(it)}`);
  const lane = (own, current, look, begin = from) => {
    const states = [[begin, own?.[0].before ?? current], ...(own ?? []).map((it) => [it.at, it.after])];
    const spans = states.map(([at, state], index) => [at, states[index + 1]?.[0] ?? now, look(state)]);
    if (look !== ofController) spans.push(...blind.map(([at, until]) => [at, until, { tone: "var(--quiet)", text: "Unknown", more: " without a controller" }]));
    return html`<div class="lane">${spans.map(([at, until, { tone, text, isHatched, more = "" }]) => {
      const style = { "--tone": tone, left: percent((at - from) / (now - from)), width: percent((until - at) / (now - from)) };
      return html`<span class=${isHatched ? "hatched" : ""} style=${style} title="${text}${more}, ${clock(at)} to ${clock(until)}"><b>${text}</b></span>`;
    })}</div>`;
  };
  const isInternal = ([it]) => it.topic.startsWith("__");
  const partitions = [...groups.values()].filter(([it]) => it.kind === "partition")
    .sort((a, b) => isInternal(a) - isInternal(b) || a[0].topic.localeCompare(b[0].topic) || a[0].partition - b[0].partition);
  const elections = groups.get("controller Controller");
  return html`<div class="lanes">
      <h3>Nodes</h3>
      ${nodes.map((it) => html`<span>Node ${it.node}</span>${lane(groups.get(`node Node ${it.node}`), it.state, ofNode)}`)}
      ${(controller != null || elections || blind.some(([at, until]) => at === from && until === now)) && html`<span>Controller</span>${lane(elections, controller, ofController)}`}
      ${partitions.length > 0 && html`<h3>Leaders of the partitions that have changed</h3>`}
      ${partitions.slice(0, LANES_MAX).map((own) => html`<a href=${link(["topics", own[0].topic, "timeline"])}>${subject(own[0])}</a>
        ${lane(own, null, ofPartition, Math.max(from, own[0].created ?? 0))}`)}
      <div class="axis"><${Times} from=${from} until=${now} /></div>
    </div>
    ${partitions.length > 0 && html`<ul class="legend">
      ${nodes.map((it) => html`<li><${Swatch} of=${nodeColour(it.node)} />Node ${it.node} leads</li>`)}
      <li><${Swatch} of="var(--bad)" />Fenced, or no leader</li>
      <li><${Swatch} of="var(--quiet)" kind="hatched" />A replica is not in sync</li>
      ${partitions.length > LANES_MAX && html`<li>The list below has ${counted(partitions.length - LANES_MAX, "more partition")}</li>`}
    </ul>`}`;
}
