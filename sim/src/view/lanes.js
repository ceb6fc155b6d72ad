// Draws a lane for each machine, with time to the right, and the overview above them.

const [LEFT, RIGHT, TOP] = [118, 26, 22];
const FONT = "system-ui, sans-serif";
const lanesCanvas = document.getElementById("lanes");
const overviewCanvas = document.getElementById("overview");

/** The colours of the theme. A canvas cannot read `light-dark()`. */
let colours = {};
function readColours() {
  const names = "page card line text quiet chosen bad fault blue green pink grey epoch-0 epoch-1 epoch-2 epoch-3 epoch-4";
  colours = Object.fromEntries(names.split(" ").map((name) => {
    lanesCanvas.style.color = `var(--${name})`;
    return [name, getComputedStyle(lanesCanvas).color];
  }));
}

const QUORUM = /^(Vote|.*Quorum.*|.*Snapshot|Broker.*|Controller.*|AlterPartition|.*RaftVoter|Envelope|AllocateProducerIds)$/;
function colourOf(message) {
  if (message.error !== undefined) return "bad";
  if (message.api === "Produce") return "blue";
  if (message.api === "Fetch") return events[message.request ?? message.index].fields.includes("topic_id: metadata") ? "pink" : "green";
  return QUORUM.test(message.api) ? "pink" : "grey";
}

/** The sign and the colour of the events that are not messages. */
const MARKS = {
  fault: ["▲", "fault"], effect: ["△", "fault"], truncate: ["◀", "bad"], offline: ["■", "bad"], damage: ["■", "bad"],
  isr: ["◇", "text"], open: ["○", "text"], append: ["|", "text"], commit: ["•", "text"],
};
const LEGEND = [
  ["→", "blue", "produce"], ["→", "green", "fetch"], ["→", "pink", "metadata quorum"], ["→", "grey", "other"], ["→", "bad", "error"],
  ["⇢", "quiet", "does not arrive"], [...MARKS.fault, "fault"], ["▨", "fault", "link cut"], [...MARKS.append, "append"], [...MARKS.commit, "commit"],
  [...MARKS.isr, "ISR"], [...MARKS.truncate, "truncation"], ["▀", "grey", "write"], ["▄", "blue", "sync"], ["▀", "bad", "not synced at a power loss"],
];

/** What was drawn where, for the pointer: `[event, x1, y1, x2, y2]`. */
let targets = [];

function penOf(canvas) {
  const { width, height } = canvas.getBoundingClientRect();
  [canvas.width, canvas.height] = [width * devicePixelRatio, height * devicePixelRatio];
  const pen = canvas.getContext("2d");
  pen.scale(devicePixelRatio, devicePixelRatio);
  pen.textBaseline = "middle";
  const fill = (colour, x, y, w, h, alpha = 1) => {
    [pen.fillStyle, pen.globalAlpha] = [colours[colour] ?? colour, alpha];
    pen.fillRect(x, y, w, h);
    pen.globalAlpha = 1;
  };
  const write = (text, colour, x, y, font = "11px", align = "left") => {
    [pen.fillStyle, pen.font, pen.textAlign] = [colours[colour], `${font} ${FONT}`, align];
    pen.fillText(text, x, y);
  };
  return { pen, width, height, fill, write };
}

/** Nodes come first and are higher. A client gets a lane if it acts or waits in the window. */
function layOut(height, visible) {
  const active = new Set(nodes);
  for (const event of visible) if (isMessage(event) || event.kind === "fault" || event === view.selected) active.add(event.machine).add(event.to);
  for (const request of operationsInSight()) active.add(request.machine);
  const machines = [...run.machines.keys()].filter((it) => active.has(it)).sort((a, b) => nodes.has(b) - nodes.has(a));
  const weight = (machine) => (nodes.has(machine) ? 2.8 : 1);
  const tracksOf = (machine) => (!view.showsTracks || !nodes.has(machine) ? [] : hasClockLane(machine) ? ["disk", "clock"] : ["disk"]);
  const weights = machines.reduce((sum, it) => sum + weight(it), 0);
  const narrow = Math.round(Math.max(13, Math.min(40, height / weights / 2.2)));
  const unit = (height - TOP - narrow * machines.flatMap(tracksOf).length) / weights;
  let top = TOP;
  return new Map(machines.map((machine) => {
    const lane = { top, narrow, height: unit * weight(machine), y: top + unit * weight(machine) * (nodes.has(machine) ? 0.58 : 0.5) };
    top += lane.height;
    for (const track of tracksOf(machine)) [lane[track], top] = [top + narrow / 2 - 1, top + narrow];
    lane.bottom = top;
    return [machine, lane];
  }));
}

function drawLanes() {
  const canvas = penOf(lanesCanvas);
  const { pen, width, height, fill, write } = canvas;
  const visible = [];
  for (let index = 0, end = firstAt(view.until + 1); index < end; index++) {
    const event = events[index];
    if (view.isShown[index] && (event.arrived ?? event.t) >= view.from) visible.push(event);
  }
  const lanes = layOut(height, visible);
  const x = (time) => LEFT + ((time - view.from) / (view.until - view.from)) * (width - LEFT - RIGHT);
  const scene = { ...canvas, lanes, x };
  targets = [];
  // A saved picture needs its own background.
  fill("card", 0, 0, width, height);
  for (const [machine, lane] of lanes) {
    if (nodes.has(machine)) fill("line", 0, lane.bottom - 1, width, 1);
    for (const track of ["disk", "clock"].filter((it) => it in lane)) {
      fill("page", 0, lane[track] - lane.narrow / 2, width, lane.narrow);
      write(track, "quiet", 22, lane[track], "10px");
    }
    fill("line", LEFT, lane.y, width, 1);
    const font = nodes.has(machine) ? "600 13px" : `${Math.min(11, lane.height)}px`;
    write(nameOf(machine).replace(/^(.{8}).{3,}(.{9})$/, "$1…$2"), nodes.has(machine) ? "text" : "quiet", 12, lane.y, font);
  }
  drawAxis(scene);
  pen.beginPath();
  pen.rect(LEFT - 10, 0, width, height);
  pen.clip();
  drawPeriods(scene);
  drawDisks(scene);
  drawOperations(scene);
  drawMessages(scene, visible.filter(isMessage));
  drawClocks(scene);
  drawMarks(scene, visible);
  drawSelection(scene);
  drawSteps(scene);
}

function drawAxis({ width, height, fill, write, x }) {
  const rough = ((view.until - view.from) * 90) / (width - LEFT);
  const power = 10 ** Math.floor(Math.log10(rough));
  const step = power * [1, 2, 5, 10].find((factor) => factor * power >= rough);
  const digits = Math.max(0, 6 - Math.floor(Math.log10(step)));
  for (let time = Math.ceil(view.from / step) * step; time <= view.until; time += step) {
    fill("line", x(time), TOP, 1, height, 0.5);
    write(`${seconds(time, digits)} s`, "quiet", x(time), TOP / 2 + 1, "11px", "center");
  }
}

function drawPeriods({ pen, width, lanes, fill, write, x }) {
  const span = ({ from, until }) => [Math.max(x(from), LEFT - 10), Math.min(x(until), width)];
  const label = (texts, colour, [left, right], y) => {
    pen.font = `11px ${FONT}`;
    const text = texts.find((it) => pen.measureText(it).width + 8 < right - left);
    if (text) write(text, colour, left + 4, y);
  };
  for (const term of view.terms) {
    const [lane, [left, right]] = [lanes.get(term.machine), span(term)];
    if (right <= left) continue;
    const high = Math.min(16, lane.height * 0.28);
    fill(`epoch-${term.epoch % 5}`, left, lane.top + 2, right - left - 1, high);
    label([`leads ${view.partition} in epoch ${term.epoch}`, `epoch ${term.epoch}`, `${term.epoch}`], "text", [left, right], lane.top + 3 + high / 2);
  }
  const [stripes, labelled] = [stripesOf(pen), new Set()];
  for (const outage of outages) {
    const [lane, [left, right]] = [lanes.get(outage.machine), span(outage)];
    if (!lane || right < left) continue;
    if (outage.kind !== "cut") {
      fill(outage.kind === "down" ? "grey" : "fault", left, lane.top, Math.max(1, right - left), lane.height - 1, outage.kind === "down" ? 0.28 : 0.14);
      label([outage.kind], "quiet", [left + 8, right], lane.top + lane.height - Math.min(9, lane.height / 2));
      continue;
    }
    // The cuts of one fault share a stripe, on the lane of the machine that cannot send.
    const key = `${outage.machine} ${outage.from}`;
    if (labelled.has(key)) continue;
    labelled.add(key);
    const high = Math.min(14, lane.height * 0.25);
    fill(stripes, left, lane.top + lane.height - high - 1, Math.max(1, right - left), high, 0.45);
    if (!nodes.has(outage.machine)) continue;
    const others = outages.filter((it) => it.kind === "cut" && it.machine === outage.machine && it.from === outage.from).map((it) => nameOf(it.to));
    label([`cannot reach ${others.join(", ")}`, `cannot reach ${others.length}`], "text", [left, right], lane.top + lane.height - high / 2 - 1);
  }
}

function stripesOf(pen) {
  const tile = new OffscreenCanvas(6, 6).getContext("2d");
  tile.fillStyle = colours.fault;
  for (let i = 0; i < 6; i++) tile.fillRect(i, 5 - i, 1, 1);
  return pen.createPattern(tile.canvas, "repeat");
}

/** Where the line of a message begins and ends. One that never arrives ends on its way. */
function lineOf({ lanes, x }, message) {
  const [x1, y1, y2] = [x(message.t), lanes.get(message.machine).y, lanes.get(message.to).y];
  if (isDropped(message)) return [x1, y1, x1 + 12, y1 + (y2 - y1) * 0.45];
  return [x1, y1, x(message.arrived), y1 === y2 ? y1 - 7 : y2];
}

function arrow(path, [x1, y1, x2, y2], head) {
  path.moveTo(x1, y1);
  path.lineTo(x2, y2);
  const angle = Math.atan2(y2 - y1, x2 - x1);
  for (const turn of head ? [-0.45, 0.45] : []) {
    path.moveTo(x2, y2);
    path.lineTo(x2 - head * Math.cos(angle + turn), y2 - head * Math.sin(angle + turn));
  }
}

/** Beside the story, what cannot have caused the violation is faint. A check can still have seen it. */
const FAINT = 0.35;
const isFaint = (event) => view.isCause?.[event.index] === 0;

/** The most lines that are drawn. Above it, lines that are close together are drawn as one. */
const LINES_MAX = 2500;

function drawMessages(scene, messages) {
  const [paths, drawn, { pen }] = [new Map(), new Set(), scene];
  const grain = messages.length > LINES_MAX ? Math.max(2, (scene.lanes.size * scene.width * 2) / LINES_MAX) : 0;
  for (const message of messages) {
    const line = lineOf(scene, message);
    const style = `${(message.colour ??= colourOf(message))} ${isDropped(message) ? "dashed" : ""} ${isFaint(message) ? "faint" : ""}`;
    if (grain) {
      const key = `${style} ${(line[0] / grain) | 0} ${(line[2] / grain) | 0} ${line[1] + line[3] | 0}`;
      if (drawn.has(key)) continue;
      drawn.add(key);
    }
    if (!paths.has(style)) paths.set(style, new Path2D());
    arrow(paths.get(style), line, grain ? 0 : 5);
    targets.push([message, ...line]);
  }
  for (const [style, path] of paths) {
    const [colour, dashed, faint] = style.split(" ");
    pen.strokeStyle = colours[colour];
    pen.globalAlpha = (Math.max(0.25, 0.85 - messages.length / 900) + (dashed || colour === "bad" ? 0.15 : 0)) * (faint ? FAINT : 1);
    pen.setLineDash(dashed ? [3, 3] : []);
    pen.stroke(path);
  }
  pen.globalAlpha = 1;
  pen.setLineDash([]);
}

function drawMarks({ pen, lanes, fill, write, x }, visible) {
  const drawn = new Set();
  for (const event of visible) {
    const [mark, lane] = [MARKS[event.kind], lanes.get(event.machine)];
    if (event.kind === "heal") {
      fill("green", x(event.t), TOP, 1, lanesCanvas.height);
      write("the faults end", "green", x(event.t) - 4, lanesCanvas.clientHeight - 8, "11px", "right");
    }
    if (!mark || !lane || (event.partition ?? view.partition) !== view.partition) continue;
    const [left, y] = [x(event.t), lane.y + (event.kind === "commit" ? 7 : 0)];
    const key = `${event.kind} ${event.machine} ${left >> 1}`;
    if (drawn.has(key)) continue;
    drawn.add(key);
    pen.globalAlpha = isFaint(event) ? FAINT : 1;
    write(mark[0], mark[1], left, y, "700 11px", "center");
    pen.globalAlpha = 1;
    targets.push([event, left, y, left, y]);
  }
}

function drawSelection(scene) {
  const { pen, height, lanes, fill, x } = scene;
  const event = view.selected;
  const colour = event === violation ? "bad" : "blue";
  fill(colour, x(event.t) - 0.5, TOP, 1.5, height, 0.7);
  if (!lanes.has(event.machine)) return;
  const path = new Path2D();
  if (!isMessage(event)) path.arc(x(event.t), lanes.get(event.machine)[event.kind] ?? lanes.get(event.machine).y, 8, 0, 2 * Math.PI);
  else if (lanes.has(event.to)) arrow(path, lineOf(scene, event), 9);
  [pen.strokeStyle, pen.lineWidth] = [colours[isMessage(event) ? "text" : colour], 2];
  pen.stroke(path);
}

/** The numbers of the story. Those that would cover each other move to the left. */
function drawSteps({ pen, lanes, write, x }) {
  const [free, placed] = [new Map(), []];
  for (let number = story.length; number > 0; number--) {
    const event = story[number - 1];
    const lane = lanes.get(event.machine) ?? (event.machine === undefined ? { y: TOP + 12, height: 0 } : undefined);
    if (!lane || event.t < view.from || event.t > view.until) continue;
    const left = Math.min(x(event.t), free.get(event.machine) ?? Infinity);
    if (x(event.t) - left > 120 || left < LEFT - 2) continue;
    free.set(event.machine, left - 17);
    const y = event.kind in lane ? lane[event.kind] - lane.narrow / 2 - 9 : lane.y - (lane.height > 56 ? 15 : 0);
    [pen.strokeStyle, pen.lineWidth] = [colours[toneOf(event) ?? "quiet"], 1];
    pen.stroke(new Path2D(`M${left} ${y}L${x(event.t)} ${lane[event.kind] ?? lane.y}`));
    placed.push([event, number, left, y]);
  }
  for (const [event, number, left, y] of placed) {
    pen.fillStyle = colours[toneOf(event) ?? "quiet"];
    pen.beginPath();
    pen.arc(left, y, 8, 0, 2 * Math.PI);
    pen.fill();
    write(number, "card", left, y + 0.5, "700 10px", "center");
    targets.push([event, left, y, left, y]);
  }
}

function toneOf(event) {
  if (["violation", "truncate", "offline", "damage"].includes(event.kind) || event.error || event.isAtRisk || event.level === "error") return "bad";
  if (event.kind === "fault" || event.kind === "effect") return "fault";
}

function drawOverview() {
  const { width, height, fill, write } = penOf(overviewCanvas);
  const x = (time) => LEFT + (time / Math.max(1, run.end)) * (width - LEFT - RIGHT);
  write("whole run", "quiet", 12, height / 2);
  fill("chosen", x(view.from), 0, Math.max(3, x(view.until) - x(view.from)), height);
  const counts = new Uint32Array(Math.ceil(width / 2));
  for (const event of events) counts[x(event.t) >> 1] += view.isShown[event.index];
  const most = Math.max(1, ...counts);
  counts.forEach((count, i) => fill("grey", 2 * i, height, 2, -Math.sqrt(count / most) * (height - 8), 0.6));
  for (const fault of faults) write("▲", "fault", x(fault.t), 7, "9px", "center");
  if (violation) write("✕", "bad", x(violation.t), 8, "700 12px", "center");
  fill("blue", x(view.selected.t), 0, 1, height);
}

/** The event that is drawn nearest to a point. Marks win over lines. */
function eventAt(x, y) {
  let [best, least] = [undefined, 7];
  for (const [event, x1, y1, x2, y2] of targets) {
    const [dx, dy] = [x2 - x1, y2 - y1];
    const along = Math.max(0, Math.min(1, ((x - x1) * dx + (y - y1) * dy) / (dx * dx + dy * dy || 1)));
    const distance = Math.hypot(x1 + along * dx - x, y1 + along * dy - y) - (isMessage(event) ? 0 : 4);
    if (distance <= least) [best, least] = [event, distance];
  }
  return best;
}
