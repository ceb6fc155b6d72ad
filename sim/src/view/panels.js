// The parts of the page that are text: the list, the selected event, and the logs of the replicas.

const byId = (id) => document.getElementById(id);

/** Makes an element. Strings become text, never markup. */
function h(tag, attributes, ...children) {
  const element = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) {
    if (name === "onclick") element.onclick = value;
    else if (value !== undefined) element.setAttribute(name, value);
  }
  element.append(...children.flat().filter((it) => it !== undefined && it !== false));
  return element;
}

function sentence(event) {
  const level = event.level ? `${event.level}: ` : "";
  const fate = (event.error ? `: ${event.error}` : "") + (isDropped(event) ? " (does not arrive)" : "");
  if (event === violation) return [h("b", {}, "Violation: "), event.text];
  return [h("b", {}, nameOf(event.machine)), ` ${level}${event.text}${fate}`];
}

function showHeader() {
  const [name, about] = run.invariant ?? ["Passed", "No invariant was broken."];
  document.title = `${name}, seed ${run.seed}`;
  byId("verdict").textContent = `${violation ? "✕" : "✓"} ${name}`;
  byId("verdict").classList.toggle("bad", violation !== undefined);
  byId("about").textContent = about;
  byId("detail").textContent = violation?.text ?? "";
  const count = (number, what) => `${number.toLocaleString("en")} ${what}${number === 1 ? "" : "s"}`;
  const facts = [`seed ${run.seed}`, `commit ${run.commit}`, count(nodes.size, "node"), `${seconds(run.end)} s simulated`, count(events.length, "event")];
  byId("facts").textContent = facts.join("  ·  ");
  byId("copy").firstChild.textContent = run.command;
  byId("scenario").lastChild.textContent = run.scenario ?? "";
  byId("show-scenario").hidden = !run.scenario;
  if (!violation) byId("tab-story").textContent = "What happened";
  byId("partition").append(...[...partitions.keys()].sort().map((name) => h("option", {}, name)));
  byId("legend").append(...LEGEND.map(([sign, colour, text]) => h("li", {}, h("i", { style: `color: var(--${colour})` }, sign), text)));
}

/** The height of a row of the long list, as in `page.css`. Only the rows in sight exist. */
const ROW = 26;

function showList() {
  const [list, rows] = [byId("list"), byId("list").firstChild];
  const row = (event, style, ...cells) =>
    h("li", { class: toneOf(event), style, "aria-current": event === view.selected, onclick: () => select(event) }, cells, h("p", {}, sentence(event)));
  rows.className = view.isStory ? "" : "long";
  rows.style.height = view.isStory ? "" : `${view.listed.length * ROW}px`;
  if (view.isStory) {
    rows.replaceChildren(...story.map((event, i) => row(event, undefined, h("span", { class: "step" }, i + 1), h("time", {}, seconds(event.t)))));
  } else {
    const first = Math.max(0, Math.floor(list.scrollTop / ROW) - 5);
    const shown = view.listed.slice(first, first + Math.ceil(list.clientHeight / ROW) + 10);
    rows.replaceChildren(...shown.map((event, i) => row(event, `top: ${(first + i) * ROW}px`, h("time", {}, seconds(event.t, 5)))));
  }
  if (view.listed.length === 0) rows.append(h("li", { class: "none" }, "No event matches. Press ? for examples."));
  byId("count").textContent = view.listed.length.toLocaleString("en");
}

function scrollToSelected() {
  const list = byId("list");
  if (view.isStory) {
    const row = list.querySelector("[aria-current=true]");
    if (row) scrollInto(list, row.offsetTop, row.offsetHeight);
  } else {
    scrollInto(list, Math.max(0, view.listed.findLastIndex((it) => it.index <= view.selected.index)) * ROW, ROW);
    showList();
  }
}

function scrollInto(list, top, height) {
  list.scrollTop = Math.min(top, Math.max(list.scrollTop, top + height - list.clientHeight));
}

function showEvent() {
  const event = view.selected;
  const [cause, response] = [why(event), responses.get(event.index)];
  const fields = Object.entries(FIELDS).map(([key, field]) => [key, field(event)]).filter(([key, value]) => key !== "time" && value !== undefined);
  if (event.arrived !== undefined) fields.push(["took", `${(event.arrived - event.t) / 1000} ms`]);
  byId("event").replaceChildren(
    h("div", { class: "bar" },
      h("h2", {}, `At ${seconds(event.t, 6)} s`),
      h("span", { class: "grow" }),
      response && h("button", { onclick: () => select(response) }, "Response"),
      cause && h("button", { onclick: () => select(cause) }, event.request === undefined ? "Why?" : "Request")),
    h("p", {}, sentence(event)),
    h("dl", {}, fields.map(([key, value]) => h("div", {}, h("dt", {}, key), h("dd", {}, value)))),
    h("pre", {}, event.fields ?? ""),
  );
}

function showLogs() {
  const replicas = replicasAt(view.partition, view.selected.index);
  const columns = columnsOf(replicas);
  const named = view.partition === run.partition ? run.offset ?? -1 : -1;
  const head = columns.map(({ from, until }) =>
    h("th", { scope: "col", class: from <= named && named < until ? "named" : undefined }, until - from > 1 ? `${from}–${until - 1}` : from));
  const rows = replicas.map((replica, i) => {
    const { machine, leads, end, hw } = replica.last;
    const role = replica.isDown ? "down" : replica.isOffline ? "offline" : leads === undefined ? "follower" : "leader";
    const facts = [role, `end ${end}`, `high watermark ${hw}`, replica.isr && `ISR ${replica.isr}`].filter(Boolean);
    return h("tr", {},
      h("th", { scope: "row" }, h("b", {}, nameOf(machine))),
      columns.map((column) => cellOf(column, column.cells[i])),
      h("th", { class: "quiet" }, `\u2002${facts.join(", ")}`));
  });
  const legend = { committed: "below its high watermark", unsynced: "not synced", differs: "differs between replicas", missing: "committed elsewhere, not here" };
  const table = h("table", {}, h("thead", {}, h("tr", {}, h("th", {}, "offsets"), head)), h("tbody", {}, rows));
  byId("logs").replaceChildren(
    h("div", { class: "bar" }, h("h2", {}, `Replicas of ${view.partition} at ${seconds(view.selected.t, 6)} s`), h("span", { class: "quiet" }, "e2 is leader epoch 2")),
    h("div", { class: "scrolls", tabindex: 0 }, rows.length ? table : h("p", { class: "quiet" }, "No node has this partition yet.")),
    h("ul", { class: "legend" }, Object.entries(legend).map(([name, text]) => h("li", {}, h("i", { class: name }), text))),
  );
}

/** The most columns of offsets. */
const COLUMNS_MAX = 12;

/** Ranges of offsets in which nothing changes on any replica. The newest are shown, or those around the violation. */
function columnsOf(replicas) {
  const named = view.partition === run.partition && run.offset !== null ? [run.offset, run.offset + 1] : [];
  const edges = replicas.flatMap(({ batches, start, last }) => [start, last.end, last.hw, last.synced, ...batches.flatMap((it) => [it.offset, it.end])]);
  const highest = Math.max(0, ...replicas.map((it) => it.last.end));
  const sorted = [...new Set([...edges, ...named])].filter((it) => it <= highest).sort((a, b) => a - b);
  const [columns, places] = [[], replicas.map(() => 0)];
  for (let i = 1; i < sorted.length; i++) {
    const [from, until] = [sorted[i - 1], sorted[i]];
    const cells = replicas.map(({ batches, start, last }, replica) => {
      while (batches[places[replica]]?.end <= from) places[replica]++;
      const batch = batches[places[replica]];
      if (from < start) return { isDeleted: true };
      if (from >= last.end) return { isAbsent: true };
      const known = batch?.offset <= from ? batch : {};
      return { epoch: known.epoch, crc: known.crc, committed: from < last.hw, unsynced: from >= last.synced };
    });
    const known = cells.filter((it) => it.epoch !== undefined);
    const column = { from, until, cells, committed: cells.some((it) => it.committed), differs: known.some((it) => it.epoch !== known[0].epoch || it.crc !== known[0].crc) };
    column.look = JSON.stringify([column.differs, cells], (key, value) => (key === "crc" ? undefined : value));
    if (columns.at(-1)?.look === column.look && !named.includes(from)) columns.at(-1).until = until;
    else columns.push(column);
  }
  const focus = columns.findIndex((it) => it.from === named[0]);
  const end = focus < 0 || view.selected !== violation ? columns.length : Math.min(columns.length, focus + COLUMNS_MAX - 2);
  return columns.slice(Math.max(0, end - COLUMNS_MAX), end);
}

function cellOf(column, cell) {
  if (cell.isDeleted) return h("td", { class: "quiet", title: "before the log start" }, "·");
  if (cell.isAbsent) return column.committed ? h("td", { class: "missing", title: "committed elsewhere, not here" }, "–") : h("td", {});
  const names = [cell.committed && "committed", cell.unsynced && "unsynced", column.differs && "differs"].filter(Boolean);
  const colour = cell.epoch === undefined ? "line" : `epoch-${cell.epoch % 5}`;
  return h("td", { class: names.join(" "), title: names.join(", "), style: `background-color: var(--${colour})` }, cell.epoch === undefined ? "?" : `e${cell.epoch}`);
}
