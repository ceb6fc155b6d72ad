// The recorded run, and the questions that the page asks about it.

const run = await unpack(document.getElementById("run").textContent);
const events = run.events;

const isMessage = (event) => event.api !== undefined;
const isDropped = (event) => isMessage(event) && event.arrived === undefined;
const isRoutine = (event) => event.routine === true || event.level === "debug" || (event.kind === "disk" && !event.error && !event.isAtRisk);
const nameOf = (machine) => run.machines[machine] ?? "";
const seconds = (time, digits = 3) => (time / 1e6).toFixed(digits);
const counted = (number, what) => `${number.toLocaleString("en")} ${what}${number === 1 ? "" : "s"}`;

const faults = events.filter((event) => event.kind === "fault");
const diskCalls = events.filter((event) => event.kind === "disk");
const clockEvents = events.filter((event) => event.kind === "clock");
const violation = events.findLast((event) => event.kind === "violation");
const responses = new Map();
/** The events of the replicas, by partition. */
const partitions = new Map();
/** The machines that have replicas or use a disk. The others are clients. */
const nodes = new Set();
for (const event of events) {
  if (event.request !== undefined) responses.set(event.request, event);
  if (event.kind === "disk") nodes.add(event.machine);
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

/** Marks the writes that no sync has covered when the power fails. The disk can keep, tear or lose them. */
function markWritesAtRisk() {
  const unsynced = run.machines.map(() => new Map());
  for (const event of events) {
    const files = unsynced[event.machine];
    if (event.call === "write" && !event.error) {
      if (!files.has(event.file)) files.set(event.file, []);
      files.get(event.file).push(event);
    } else if (event.call === "sync" && event.returned !== undefined && !event.error) {
      // A sync covers only the writes that have returned before it is called.
      files.set(event.file, (files.get(event.file) ?? []).filter((it) => !((it.returned ?? stopAfter(it)?.t) <= event.t)));
    } else if (event.isPowerLoss) {
      for (const write of [...files.values()].flat()) write.isAtRisk = true;
      files.clear();
    }
  }
}
markWritesAtRisk();

/** The history of the violation's subject. `explanation/mod.rs` chooses its events, and gives each a sentence. */
const story = run.story.map(([index, told]) => Object.assign(events[index], { told: told ?? undefined }));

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

/** What the reader has chosen. */
const view = {
  selected: violation ?? events.at(-1),
  partition: run.partition ?? [...partitions.keys()].find((name) => name !== "metadata" && !name.startsWith("__")) ?? "metadata",
  from: 0,
  until: run.end,
  /** The list: `story`, `causes` or `all`. */
  tab: "story",
  /** The part below the lanes: a key of `STATES`, or `Replicas`. */
  state: "Replicas",
  search: "",
  showsRoutine: false,
  showsTracks: true,
  /** The event whose causes the tab `causes` has. */
  cone: undefined,
  /** The events from which the reader has asked why. */
  trail: [],
  /** These follow from the above: the events that pass, those of the list, and flags for those that are drawn, and drawn in full. */
  found: [],
  listed: [],
  isCause: undefined,
  isShown: new Uint8Array(events.length),
  terms: [],
};
