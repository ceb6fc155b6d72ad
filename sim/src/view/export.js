// Saves the events that the search and the switches let through, or the picture of the lanes.

function save(ending, content) {
  h("a", { href: URL.createObjectURL(new Blob(content)), download: `${run.seed}.${ending}` }).click();
}

function jsonLines() {
  return view.found.map(({ words, colour, parsed, back, took, ...event }) =>
    `${JSON.stringify({ ...event, machine: run.machines[event.machine], to: run.machines[event.to] })}\n`);
}

/** The Trace Event format. Each machine is a process. A request lasts until its response arrives, and a disk call until it returns. */
function traceEvents() {
  const names = run.machines.map((name, machine) => ({ ph: "M", name: "process_name", pid: machine + 1, args: { name } }));
  const steps = view.found.flatMap((event) => {
    const step = { name: event.text, cat: event.kind, ts: event.t, pid: (event.machine ?? 0) + 1, tid: 0, args: { fields: event.fields, error: event.error } };
    const end = event.kind === "request" ? answerTo(event)?.arrived : event.returned;
    if (end === undefined) return { ...step, ph: "i", s: event.machine === undefined ? "g" : "p" };
    return [{ ...step, ph: "b", id: event.index }, { ...step, ph: "e", id: event.index, ts: end, args: {} }];
  });
  return [JSON.stringify({ traceEvents: [...names, ...steps] })];
}

/** A log with vector clocks. Its first line tells ShiViz how to read it. */
function vectorLog() {
  const steps = view.found.filter((it) => it.machine !== undefined).flatMap((event) => [
    { event, t: event.t, host: nameOf(event.machine) },
    ...(event.arrived === undefined ? [] : [{ event, t: event.arrived, host: nameOf(event.to), isArrival: true }]),
  ]);
  const [clocks, sent] = [new Map(), new Map()];
  const lines = steps.sort((a, b) => a.t - b.t).map(({ event, host, isArrival }) => {
    const clock = { ...clocks.get(host) };
    for (const [name, count] of Object.entries(isArrival ? sent.get(event) : {})) clock[name] = Math.max(clock[name] ?? 0, count);
    clock[host] = (clock[host] ?? 0) + 1;
    clocks.set(host, clock);
    if (!isArrival) sent.set(event, clock);
    const text = isArrival ? `gets the ${event.api} ${event.kind} of ${nameOf(event.machine)}` : event.text;
    return `${host} ${JSON.stringify(clock)}\n${text.replaceAll("\n", " ")}\n`;
  });
  return ["(?<host>\\S*) (?<clock>{.*})\\n(?<event>.*)\n\n", ...lines];
}

const EXPORTS = {
  "save-jsonl": () => save("jsonl", jsonLines()),
  "save-trace": () => save("trace.json", traceEvents()),
  "save-shiviz": () => save("shiviz.log", vectorLog()),
  "save-png": () => lanesCanvas.toBlob((picture) => save("png", [picture])),
};
