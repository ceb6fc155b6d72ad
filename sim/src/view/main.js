// Reacts to the reader: keys, pointer, search, and the address of the page.

/** Decides which events are listed and drawn. */
function filter() {
  const matches = matcher(view.search);
  const isCause = view.cone ? causesOf(view.cone) : () => true;
  const showsRoutine = view.showsRoutine || view.search !== "";
  const found = events.filter((it) => (showsRoutine || !isRoutine(it)) && isCause(it) && matches(it));
  view.isShown.fill(0);
  for (const event of [...found, ...faults]) view.isShown[event.index] = 1;
  view.listed = view.isStory ? story : found;
  byId("tab-story").ariaPressed = view.isStory;
  byId("tab-all").ariaPressed = !view.isStory;
  byId("routine").checked = view.showsRoutine;
  byId("cone").checked = view.cone !== undefined;
}

function change(choices) {
  Object.assign(view, choices);
  filter();
  select(view.selected, view.partition);
}

function select(event, partition = event?.partition ?? view.partition) {
  if (!event) return;
  if (partition !== view.partition || view.terms.length === 0) view.terms = termsOf(partition);
  Object.assign(view, { selected: event, partition });
  byId("partition").value = partition;
  const length = view.until - view.from;
  if (event.t < view.from || event.t > view.until) Object.assign(view, clamped(event.t - length / 2, length));
  showList();
  showEvent();
  showLogs();
  scrollToSelected();
  redraw();
  const address = new URLSearchParams({ event: event.index, partition, ...(view.search && { search: view.search }) });
  history.replaceState(null, "", `#${address}`);
}

let isDrawDue = false;
function redraw() {
  if (isDrawDue) return;
  isDrawDue = true;
  requestAnimationFrame(() => {
    isDrawDue = false;
    drawOverview();
    drawLanes();
    document.body.dataset.window = `${seconds(view.from)} ${seconds(view.until)}`;
  });
}

function clamped(from, length) {
  length = Math.max(20, Math.min(length, run.end));
  from = Math.max(0, Math.min(from, run.end - length));
  return { from, until: from + length };
}

function showWindow(from, length = view.until - view.from) {
  Object.assign(view, clamped(from, length));
  redraw();
}

function zoom(factor, around = Math.max(view.from, Math.min(view.until, view.selected.t))) {
  showWindow(around - (around - view.from) * factor, (view.until - view.from) * factor);
}

/** The window with the last steps of the story, from a little before a fault if there is one. */
function showViolation() {
  const steps = story.slice(-16);
  const first = violation ? (steps.find((it) => it.kind === "fault") ?? steps[0]) : events[0];
  const length = Math.max(run.end - first.t, 50_000) * 1.15;
  showWindow(run.end - length, length);
}

function step(list, forward) {
  const { index } = view.selected;
  select(forward ? list.find((it) => it.index > index) : list.findLast((it) => it.index < index));
}

function switchTheme() {
  const root = document.documentElement;
  const isDark = root.dataset.theme ? root.dataset.theme === "dark" : matchMedia("(prefers-color-scheme: dark)").matches;
  root.dataset.theme = isDark ? "light" : "dark";
  readColours();
  redraw();
}

/** Saves the listed events, one JSON object on each line. */
function exportEvents() {
  const line = ({ words, colour, ...event }) => `${JSON.stringify({ ...event, machine: run.machines[event.machine], to: run.machines[event.to] })}\n`;
  h("a", { href: URL.createObjectURL(new Blob(view.listed.map(line))), download: `${run.seed}.jsonl` }).click();
}

const KEYS = {
  j: () => step(view.listed, true),
  k: () => step(view.listed, false),
  n: () => step(faults, true),
  p: () => step(faults, false),
  w: () => select(why(view.selected)),
  c: () => change({ cone: view.cone ? undefined : view.selected }),
  r: () => change({ showsRoutine: !view.showsRoutine }),
  v: () => (showViolation(), select(violation, run.partition ?? view.partition)),
  t: switchTheme,
  "[": () => showWindow(view.from - (view.until - view.from) / 4),
  "]": () => showWindow(view.from + (view.until - view.from) / 4),
  "+": () => zoom(0.5),
  "=": () => zoom(0.5),
  "-": () => zoom(2),
  0: () => showWindow(0, run.end),
  "/": () => byId("search").select(),
  "?": () => byId("help").showModal(),
};

function listenToKeys() {
  document.onkeydown = (press) => {
    if (press.target === byId("search")) {
      if (press.key === "Enter") (press.target.blur(), select(view.listed[0]));
      return;
    }
    const isTaken = press.ctrlKey || press.metaKey || press.target.matches("select") || document.querySelector("dialog[open]");
    if (isTaken || !Object.hasOwn(KEYS, press.key)) return;
    press.preventDefault();
    KEYS[press.key]();
  };
}

function listenToControls() {
  const clicks = {
    "tab-story": () => ((byId("search").value = ""), change({ isStory: true, search: "" })),
    "tab-all": () => change({ isStory: false }),
    routine: KEYS.r,
    cone: KEYS.c,
    "zoom-in": KEYS["+"],
    "zoom-out": KEYS["-"],
    "zoom-all": KEYS[0],
    theme: switchTheme,
    export: exportEvents,
    "show-help": KEYS["?"],
    "show-scenario": () => byId("scenario").showModal(),
    copy: async () => {
      await navigator.clipboard.writeText(run.command);
      byId("copy").firstChild.textContent = "Copied";
      setTimeout(() => (byId("copy").firstChild.textContent = run.command), 1000);
    },
  };
  for (const [id, action] of Object.entries(clicks)) byId(id).addEventListener("click", action);
  byId("search").oninput = ({ target }) => change({ search: target.value.trim(), isStory: false });
  byId("partition").onchange = ({ target }) => select(view.selected, target.value);
  byId("list").onscroll = () => view.isStory || showList();
  matchMedia("(prefers-color-scheme: dark)").onchange = () => (readColours(), redraw());
  new ResizeObserver(() => (redraw(), view.isStory || showList())).observe(lanesCanvas);
}

function listenToPointer() {
  const share = (pointer) => (pointer.offsetX - LEFT) / (lanesCanvas.clientWidth - LEFT - RIGHT);
  const timeAt = (pointer) => view.from + share(pointer) * (view.until - view.from);
  const tip = byId("tip");
  let drag;
  lanesCanvas.onpointerdown = (pointer) => {
    drag = { x: pointer.offsetX, time: timeAt(pointer) };
    lanesCanvas.setPointerCapture(pointer.pointerId);
  };
  lanesCanvas.onpointermove = (pointer) => {
    if (drag && (drag.hasMoved ||= Math.abs(pointer.offsetX - drag.x) > 3)) showWindow(view.from + drag.time - timeAt(pointer));
    const event = drag ? undefined : eventAt(pointer.offsetX, pointer.offsetY);
    tip.hidden = !event;
    if (!event) return;
    tip.replaceChildren(...sentence(event));
    tip.style.left = `${Math.max(0, Math.min(pointer.offsetX + 12, lanesCanvas.clientWidth - 390))}px`;
    tip.style.top = `${pointer.offsetY + 14}px`;
  };
  lanesCanvas.onpointerup = (pointer) => {
    // A click beside all events shows the logs at that time.
    if (drag && !drag.hasMoved) select(eventAt(pointer.offsetX, pointer.offsetY) ?? events[firstAt(timeAt(pointer)) - 1], view.partition);
    drag = undefined;
  };
  lanesCanvas.onpointerleave = () => ((tip.hidden = true), (drag = undefined));
  lanesCanvas.onwheel = (wheel) => {
    wheel.preventDefault();
    if (Math.abs(wheel.deltaX) > Math.abs(wheel.deltaY)) showWindow(view.from + ((view.until - view.from) * wheel.deltaX) / 1000);
    else zoom(Math.exp(wheel.deltaY / 400), timeAt(wheel));
  };
  overviewCanvas.onpointerdown = overviewCanvas.onpointermove = (pointer) => {
    if (pointer.buttons) showWindow(share(pointer) * run.end - (view.until - view.from) / 2);
  };
}

function start() {
  const address = new URLSearchParams(location.hash.slice(1));
  const search = (byId("search").value = address.get("search") ?? "");
  readColours();
  showHeader();
  showViolation();
  change({
    search,
    isStory: search === "",
    selected: events[parseInt(address.get("event"))] ?? view.selected,
    partition: partitions.has(address.get("partition")) ? address.get("partition") : view.partition,
  });
  listenToKeys();
  listenToControls();
  listenToPointer();
}

start();
