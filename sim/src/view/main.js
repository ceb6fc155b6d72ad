// Reacts to the reader: keys, pointer, search, and the address of the page.

/** Decides which events are listed and drawn. */
function filter() {
  const matches = matcher(view.search);
  const cone = { story: violation, causes: view.cone }[view.tab];
  view.isCause = cone && causesOf(cone);
  const showsRoutine = view.showsRoutine || view.search !== "";
  view.found = events.filter((it) => (showsRoutine || !isRoutine(it) || it === cone) && (view.tab !== "causes" || view.isCause[it.index]) && matches(it));
  view.isShown.fill(0);
  for (const event of [...view.found, ...faults]) view.isShown[event.index] = 1;
  view.listed = isStory() ? story : view.found;
  for (const tab of ["story", "causes", "all"]) byId(`tab-${tab}`).ariaPressed = view.tab === tab;
  byId("caption").textContent = view.tab === "causes" ? `All that can have caused the event at ${seconds(cone.t, 6)} s` : isStory() ? run.heading : "";
  byId("faint").hidden = !isStory() || !violation;
  byId("found").textContent = counted(view.found.length, "event");
  byId("routine").checked = view.showsRoutine;
  byId("tracks").checked = view.showsTracks;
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
  showState();
  scrollToSelected();
  redraw();
  keepAddress();
}

function keepAddress() {
  const { selected, partition, tab, state, search, cone } = view;
  const address = new URLSearchParams({ event: selected.index, partition, tab, state, ...(search && { search }), ...(tab === "causes" && { cone: cone.index }) });
  history.replaceState(null, "", `#${address}`);
}

function askWhy() {
  const cause = why(view.selected);
  if (cause) view.trail.push(view.selected);
  select(cause);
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

/** The window with the last 6 to 16 steps of the story, from a little before a fault if there is one. */
function showViolation() {
  const steps = story.slice(-16);
  const fault = steps.findIndex((it) => it.kind === "fault");
  const first = violation ? steps[Math.max(0, Math.min(fault, steps.length - 6))] : events[0];
  const length = Math.max(run.end - first.t, 10_000) * 1.15;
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

const KEYS = {
  j: () => step(view.listed, true),
  k: () => step(view.listed, false),
  n: () => step(faults, true),
  p: () => step(faults, false),
  w: askWhy,
  b: () => select(view.trail.pop()),
  c: () => change({ tab: view.tab === "causes" ? "all" : "causes", cone: view.selected }),
  d: () => change({ showsTracks: !view.showsTracks }),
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
    "tab-story": () => ((byId("search").value = ""), change({ tab: "story", search: "" })),
    "tab-causes": () => change({ tab: "causes", cone: view.selected }),
    "tab-all": () => change({ tab: "all" }),
    routine: KEYS.r,
    tracks: KEYS.d,
    "zoom-in": KEYS["+"],
    "zoom-out": KEYS["-"],
    "zoom-all": KEYS[0],
    theme: switchTheme,
    ...EXPORTS,
    "show-export": () => byId("export").showModal(),
    "show-compare": () => byId("compare").showModal(),
    "show-help": KEYS["?"],
    "show-scenario": () => byId("scenario").showModal(),
    copy: async () => {
      await navigator.clipboard.writeText(run.command);
      byId("copy").firstChild.textContent = "Copied";
      setTimeout(() => (byId("copy").firstChild.textContent = run.command), 1000);
    },
  };
  for (const [id, action] of Object.entries(clicks)) byId(id).addEventListener("click", action);
  byId("search").oninput = ({ target }) => change({ search: target.value.trim(), tab: isStory() ? "all" : view.tab });
  byId("other").onchange = ({ target }) => target.files[0] && compareWith(target.files[0]);
  byId("partition").onchange = ({ target }) => select(view.selected, target.value);
  byId("list").onscroll = () => isStory() || showList();
  matchMedia("(prefers-color-scheme: dark)").onchange = () => (readColours(), redraw());
  new ResizeObserver(() => (redraw(), isStory() || showList())).observe(lanesCanvas);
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
    tab: ["causes", "all"].find((it) => it === address.get("tab")) ?? (search ? "all" : "story"),
    state: Object.keys(STATES).find((it) => it === address.get("state")) ?? view.state,
    cone: events[parseInt(address.get("cone"))] ?? view.selected,
    selected: events[parseInt(address.get("event"))] ?? view.selected,
    partition: partitions.has(address.get("partition")) ? address.get("partition") : view.partition,
  });
  listenToKeys();
  listenToControls();
  listenToPointer();
}

start();
