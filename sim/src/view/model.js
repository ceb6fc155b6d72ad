// The recorded run, and the questions that the page asks about it. `page.rs` writes the data and
// joins the scripts of this folder into one module. Times are in microseconds.

const run = await unpack(document.getElementById("run").textContent);
const events = run.events;
events.forEach((event, index) => (event.index = index));

async function unpack(base64) {
  const text = atob(base64);
  const bytes = new Uint8Array(text.length);
  for (let i = 0; i < text.length; i++) bytes[i] = text.charCodeAt(i);
  return new Response(new Blob([bytes]).stream().pipeThrough(new DecompressionStream("gzip"))).json();
}

const isMessage = (event) => event.api !== undefined;
const isDropped = (event) => isMessage(event) && event.arrived === undefined;
const isRoutine = (event) => event.routine === true || event.level === "debug";
const nameOf = (machine) => run.machines[machine] ?? "";
const seconds = (time, digits = 3) => (time / 1e6).toFixed(digits);

const story = run.story.map((index) => events[index]);
const faults = events.filter((event) => event.kind === "fault");
const violation = events.findLast((event) => event.kind === "violation");
const responses = new Map();
/** The events of the replicas, by partition. */
const partitions = new Map();
/** The machines that have replicas. The others are clients. */
const nodes = new Set();
for (const event of events) {
  if (event.request !== undefined) responses.set(event.request, event);
  if (event.partition === undefined) continue;
  if (!partitions.has(event.partition)) partitions.set(event.partition, []);
  partitions.get(event.partition).push(event);
  nodes.add(event.machine);
}

/** The index of the first event at or after `time`. */
function firstAt(time) {
  let [low, high] = [0, events.length];
  while (low < high) {
    const middle = (low + high) >> 1;
    if (events[middle].t < time) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** Periods in which a machine is down or paused, or a link is cut. */
const outages = (() => {
  const [all, open] = [[], new Map()];
  const begin = (key, event, kind) => {
    if (open.has(key)) return;
    open.set(key, { kind, machine: event.machine, to: event.to, from: event.t, until: run.end });
    all.push(open.get(key));
  };
  const end = (key, event) => {
    if (open.has(key)) open.get(key).until = event.t;
    open.delete(key);
  };
  for (const event of events) {
    const { kind, machine, to } = event;
    if (kind === "stop" || kind === "resume") end(`paused ${machine}`, event);
    if (kind === "stop") begin(`down ${machine}`, event, "down");
    else if (kind === "start") end(`down ${machine}`, event);
    else if (kind === "pause") begin(`paused ${machine}`, event, "paused");
    else if (kind === "cut") begin(`cut ${machine} ${to}`, event, "cut");
    else if (kind === "mend") end(`cut ${machine} ${to}`, event);
    else if (kind === "heal") for (const key of [...open.keys()]) if (key.startsWith("cut")) end(key, event);
  }
  return all;
})();

const stops = events.filter((event) => event.kind === "stop");
/** The next end of a machine's process after an event, if there is one. */
const stopAfter = (event) => stops.find((it) => it.machine === event.machine && it.index > event.index);

/** The periods in which machines believe that they lead a partition. */
function termsOf(partition) {
  const [terms, open] = [[], new Map()];
  for (const event of partitions.get(partition) ?? []) {
    const term = open.get(event.machine);
    if (term && term.epoch !== event.leads) {
      term.until = Math.min(term.until, event.t);
      open.delete(event.machine);
    }
    if (event.kind !== "leader") continue;
    open.set(event.machine, { machine: event.machine, epoch: event.epoch, from: event.t, until: stopAfter(event)?.t ?? run.end });
    terms.push(open.get(event.machine));
  }
  return terms;
}

/** The logs of a partition just after an event. */
function replicasAt(partition, index) {
  const replicas = new Map();
  for (const event of partitions.get(partition) ?? []) {
    if (event.index > index) break;
    if (!replicas.has(event.machine)) replicas.set(event.machine, { batches: [], start: 0 });
    const replica = replicas.get(event.machine);
    const end = event.kind === "append" ? event.offset : event.end;
    while (replica.batches.at(-1)?.offset >= end) replica.batches.pop();
    if (event.kind === "append") replica.batches.push(event);
    replica.last = event;
    replica.start = event.start ?? replica.start;
    replica.isr = event.isr ?? replica.isr;
    replica.isOffline = event.kind === "offline" || (replica.isOffline && event.kind !== "open");
  }
  for (const replica of replicas.values()) replica.isDown = stopAfter(replica.last)?.index <= index;
  return [...replicas.values()].sort((a, b) => a.last.machine - b.last.machine);
}

/** A test for the events from which messages lead to `last`. Faults act without messages, and always pass it. */
function causesOf(last) {
  const known = run.machines.map((_, machine) => (last.machine === undefined || machine === last.machine ? last.t : -1));
  const arrives = (event) => event.arrived <= known[event.to];
  for (let index = last.index; index >= 0; index--) {
    const event = events[index];
    if (arrives(event)) known[event.machine] = Math.max(known[event.machine], event.t);
  }
  return (event) =>
    event === last ||
    (event.index < last.index && (isMessage(event) ? arrives(event) : event.kind === "fault" || event.t <= known[event.machine]));
}

/** The request of a response. For other events, the last message that had arrived at their machine. */
function why(event) {
  if (event.request !== undefined) return events[event.request];
  let best;
  for (let index = event.index - 1; index >= 0; index--) {
    const it = events[index];
    if (it.to === event.machine && it.arrived <= event.t && !(best?.arrived >= it.arrived)) best = it;
  }
  return best;
}

/** The fields that can be searched for. */
const FIELDS = {
  time: (event) => event.t / 1e6,
  node: (event) => run.machines[event.machine],
  to: (event) => run.machines[event.to],
  ...Object.fromEntries(
    "kind api version error bytes partition epoch offset end synced hw isr level site".split(" ").map((key) => [key, (event) => event[key]]),
  ),
};

/** A test for the events that match a search. */
function matcher(search) {
  const tests = search.toLowerCase().split(/\s+/).filter(Boolean).map((term) => {
    const test = termMatcher(term.replace(/^-(?=.)/, ""));
    return /^-./.test(term) ? (event) => !test(event) : test;
  });
  return (event) => tests.every((test) => test(event));
}

function termMatcher(term) {
  if (term === "dropped") return isDropped;
  if (term === "error") return (event) => event.error !== undefined || event.level === "error";
  const [, key, operator, wanted] = term.match(/^(\w+)([=<>])(.+)$/) ?? [];
  if (!Object.hasOwn(FIELDS, key ?? "")) {
    return (event) => (event.words ??= `${nameOf(event.machine)} ${event.text} ${event.fields ?? ""}`.toLowerCase()).includes(term);
  }
  const field = FIELDS[key];
  if (operator === "<") return (event) => field(event) < Number(wanted);
  if (operator === ">") return (event) => field(event) > Number(wanted);
  if (key === "offset") return (event) => event.offset <= Number(wanted) && Number(wanted) < event.end;
  const isMachine = key === "node" || key === "to";
  return (event) => {
    const value = String(field(event)).toLowerCase();
    return value === wanted || (isMachine && value === `node-${wanted}`) || (key === "error" && value.includes(wanted));
  };
}

/** What the reader has chosen. */
const view = {
  selected: violation ?? events.at(-1),
  partition: run.partition ?? [...partitions.keys()].find((name) => name !== "metadata" && !name.startsWith("__")) ?? "metadata",
  from: 0,
  until: run.end,
  isStory: true,
  search: "",
  showsRoutine: false,
  /** The event whose causes alone are shown. */
  cone: undefined,
  /** These follow from the above: the events of the list, and a flag for each event that is drawn. */
  listed: [],
  isShown: new Uint8Array(events.length),
  terms: [],
};
