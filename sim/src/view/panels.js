// The parts of the page that are text: the header, the list and the selected event.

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
  const fate = (event.error ? `: ${event.error}` : "") + (isDropped(event) ? " (does not arrive)" : "")
    + (event.isAtRisk ? " (not synced when the power fails)" : event.kind === "disk" && event.returned === undefined ? " (does not return)" : "");
  if (event === violation) return [h("b", {}, "Violation: "), event.text];
  return [h("b", {}, nameOf(event.machine)), ` ${level}${event.text}${fate}`];
}

/** The sentence of a step in the history, which says more than its event. */
function told(event) {
  const level = event.level && event.level !== "debug" ? `${event.level}: ` : "";
  return event.told ? [h("b", {}, nameOf(event.machine)), ` ${level}${event.told}`] : sentence(event);
}

function showHeader() {
  const [name, about] = run.invariant ?? ["Passed", "No invariant was broken."];
  document.title = `${name}, seed ${run.seed}`;
  byId("verdict").textContent = `${violation ? "✕" : "✓"} ${name}`;
  byId("verdict").classList.toggle("bad", violation !== undefined);
  byId("about").textContent = about;
  byId("detail").textContent = violation?.text ?? "";
  const facts = [`seed ${run.seed}`, `commit ${run.commit}`, counted(nodes.size, "node"), `${seconds(run.end)} s simulated`, counted(events.length, "event")];
  byId("facts").textContent = facts.join("  ·  ");
  byId("copy").firstChild.textContent = run.command;
  byId("scenario").lastChild.textContent = run.scenario ?? "";
  byId("show-scenario").hidden = !run.scenario;
  byId("partition").append(...[...partitions.keys()].sort().map((name) => h("option", {}, name)));
  byId("legend").append(...LEGEND.map(([sign, colour, text]) => h("li", {}, h("i", { style: `color: var(--${colour})` }, sign), text)));
}

/** The height of a row of the long list, as in `page.css`. Only the rows in sight exist. */
const ROW = 26;
const isStory = () => view.tab === "story";

function showList() {
  const [list, rows] = [byId("list"), byId("list").firstChild];
  const row = (event, style, ...cells) =>
    h("li", { class: toneOf(event), style, "aria-current": event === view.selected, onclick: () => select(event) }, cells, h("p", {}, isStory() ? told(event) : sentence(event)));
  rows.className = isStory() ? "" : "long";
  rows.style.height = isStory() ? "" : `${view.listed.length * ROW}px`;
  if (isStory()) {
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
  if (isStory()) {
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
  if (event.took !== undefined) fields.push(["took", `${event.took / 1000} ms`]);
  const gap = cause && event.t - (reaches(cause, event.machine) ?? cause.t);
  byId("event").replaceChildren(
    h("div", { class: "bar" },
      h("h2", {}, `At ${seconds(event.t, 6)} s`),
      h("span", { class: "grow" }),
      response && h("button", { onclick: () => select(response) }, "Response"),
      event.request !== undefined && h("button", { onclick: () => select(events[event.request]) }, "Request"),
      view.trail.length > 0 && h("button", { onclick: KEYS.b }, "Back"),
      cause && h("button", { onclick: KEYS.w }, "Why?")),
    h("p", {}, sentence(event)),
    h("div", { id: "cause", class: "quiet" }, cause && [gap ? `${gap / 1000} ms after: ` : "Right after: ", ...sentence(cause)]),
    h("dl", {}, fields.map(([key, value]) => h("div", {}, h("dt", {}, key), h("dd", {}, value)))),
    h("pre", {}, event.fields ?? ""),
  );
}
