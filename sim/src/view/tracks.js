// Draws the narrow parts of the lanes: the operations of clients, and the disk and the clock of a node.

/** The most bars of one client above each other. Further ones share the last row. */
const ROWS_MAX = 3;

const endOf = (request) => answerTo(request)?.arrived ?? givenUp.get(request);
const operationsInSight = () => operations.filter((it) => view.isShown[it.index] && it.t <= view.until && endOf(it) >= view.from);

/** A bar lasts from the request until the response arrives. One without a response is dashed. */
function drawOperations({ pen, width, lanes, fill, write, x }) {
  const bars = new Map([...lanes.keys()].map((machine) => [machine, { ends: [], placed: [] }]));
  for (const request of operationsInSight()) {
    const [answer, client] = [answerTo(request), bars.get(request.machine)];
    const left = Math.max(LEFT - 10, x(request.t));
    const right = Math.min(width, Math.max(left + 2, x(endOf(request))));
    const free = client.ends.findIndex((it) => it <= left + 2);
    const row = free >= 0 ? free : Math.min(client.ends.length, ROWS_MAX - 1);
    // A long run has many bars in each pixel.
    if (answer && !answer.error && right < client.ends[row] + 1) continue;
    client.ends[row] = Math.max(right, client.ends[row] ?? 0);
    client.placed.push({ request, answer, left, right, row });
  }
  for (const [machine, { ends, placed }] of bars) {
    const high = Math.min(14, (lanes.get(machine).height - 3) / ends.length);
    for (const { request, answer, left, right, row } of placed) {
      const top = lanes.get(machine).y + (row - ends.length / 2) * high;
      const colour = !answer ? "fault" : answer.error ? "bad" : colourOf(request);
      fill("card", left, top, right - left, high - 1);
      fill(colour, left, top, right - left, high - 1, answer ? 0.3 : 0.1);
      fill(colour, left, top, 1, high - 1);
      if (!answer) {
        pen.strokeStyle = colours.fault;
        pen.setLineDash([2, 2]);
        pen.strokeRect(left, top + 0.5, right - left, high - 2);
        pen.setLineDash([]);
      }
      const text = `${request.api}${!answer ? " ?" : answer.error ? " ✕" : ""}`;
      if (high >= 10 && text.length * 6 + 4 < right - left) write(text, "text", left + 3, top + high / 2, "10px");
      targets.push([answer?.error ? answer : request, left, top + high / 2, right, top + high / 2]);
    }
  }
}

/** Writes are above the line, and syncs below it. */
function drawDisks({ lanes, fill, write, x }) {
  const drawn = new Set();
  for (const call of diskCalls) {
    if (call.t > view.until) break;
    const [y, end] = [lanes.get(call.machine)?.disk, call.returned ?? stopAfter(call)?.t ?? run.end];
    if (y === undefined || end < view.from) continue;
    const [left, right, isSync] = [x(call.t), x(end), call.call.startsWith("sync")];
    const colour = call.error || call.isAtRisk ? "bad" : isSync ? "blue" : "grey";
    const key = `${call.machine} ${colour} ${left | 0} ${right | 0}`;
    if (drawn.has(key)) continue;
    drawn.add(key);
    const high = Math.floor(lanes.get(call.machine).narrow * 0.4);
    const top = isSync ? y : y - high;
    fill(colour, left, top, Math.max(colour === "bad" ? 3 : 1.5, right - left - 1), high, call.returned === undefined ? 0.45 : 0.8);
    if (call.error) write("✕", "bad", right + 6, y, "700 10px", "center");
    targets.push([call, left, top + high / 2, right, top + high / 2]);
  }
}

/** How far the wall clock of a machine is ahead of that of the first node, at the end. */
const skewOf = (machine) => run.clocks[machine] - run.clocks[0];
const hasClockLane = (machine) => skewOf(machine) !== 0 || clockEvents.some((it) => it.machine === machine);

function signedTime(ms) {
  const [size, unit] = [[3_600_000, "h"], [60_000, "min"], [1000, "s"]].find(([it]) => Math.abs(ms) >= 2 * it) ?? [1, "ms"];
  return `${ms < 0 ? "−" : "+"}${Number((Math.abs(ms) / size).toFixed(1))} ${unit}`;
}

/** Labels are written from the right, and only where there is room. */
function drawClocks({ pen, width, lanes, fill, write, x }) {
  for (const [machine, { clock: y }] of lanes) {
    if (y === undefined) continue;
    let free = width - 4;
    const label = (text, colour, left) => {
      pen.font = `10px ${FONT}`;
      const wide = pen.measureText(text).width;
      left ??= free - wide;
      if (left + wide > free) return;
      fill("page", left - 2, y - 5, wide + 4, 10);
      write(text, colour, left, y, "10px");
      free = left - 14;
    };
    if (skewOf(machine) !== 0 && view.until >= run.end) label(`at the end: ${nameOf(0)} ${signedTime(skewOf(machine))}`, "quiet");
    const own = clockEvents.filter((it) => it.machine === machine && it.t <= view.until);
    for (const event of own.filter((it) => it.t >= view.from).reverse()) {
      label(event.jump === undefined ? `${event.rate} ppm` : signedTime(event.jump), "fault", x(event.t) + 8);
      write(event.jump === undefined ? "≈" : "↕", "fault", x(event.t), y, "700 12px", "center");
      targets.push([event, x(event.t), y, x(event.t), y]);
    }
    const rate = own.findLast((it) => it.t < view.from && it.rate !== undefined)?.rate;
    if (rate) label(`${rate} ppm`, "fault", LEFT);
  }
}
