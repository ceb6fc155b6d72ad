// Compares this run with the page of another: the same file on another commit, or without the planted
// bug, or before shrinking.

/** How many events are shown before the first difference, and from it on. */
const [BEFORE, AFTER] = [2, 7];

/** Log lines are left out, so that a commit which only logs more has the same run. */
const stepsOf = (some) => some.events.filter((it) => it.kind !== "log");

/** The place of the first step that differs, or -1. */
function firstDifference(runs, steps) {
  const look = (side, at) => {
    const event = steps[side][at];
    return event && `${event.t} ${runs[side].machines[event.machine]} ${event.text} ${event.fields} ${event.crc}`;
  };
  for (let at = 0; at < Math.max(steps[0].length, steps[1].length); at++) if (look(0, at) !== look(1, at)) return at;
  return -1;
}

async function compareWith(file) {
  const result = byId("comparison");
  let other;
  try {
    // The other page is only searched. Its scripts never run.
    other = await unpack((await file.text()).match(/<script id="run"[^>]*>([\w+/=]+)</)[1]);
  } catch {
    result.replaceChildren(h("p", { class: "quiet" }, `${file.name} is not a page of this version. Write one with "ottla sim view FILE -o other.html".`));
    return;
  }
  const runs = [run, other];
  const steps = runs.map(stepsOf);
  const at = firstDifference(runs, steps);
  const line = (some, event, isMarked) =>
    h("li", { class: isMarked ? "first" : undefined },
      h("time", {}, seconds(event.t, 6)),
      h("p", {}, h("b", {}, event.kind === "violation" ? "Violation:" : (some.machines[event.machine] ?? "")), ` ${event.text}`, isMarked && event.fields && h("code", {}, event.fields)));
  const row = (cell) => runs.map((some, side) => h("div", {}, cell(some, side)));
  const around = (some, side) => steps[side].slice(Math.max(0, at - BEFORE), at + AFTER).map((it) => line(some, it, it === steps[side][at]));
  const faultsOf = (some) => some.events.filter((it) => it.kind === "fault").map((it) => line(some, it));
  const go = () => (byId("compare").close(), change({ tab: "all", showsRoutine: true }), select(steps[0][at] ?? events.at(-1)));
  result.replaceChildren(...[
    row((some, side) => [h("h2", {}, side ? file.name : "This run"), h("p", {}, `${some.invariant?.[0] ?? "Passed"}, seed ${some.seed}, commit ${some.commit}`)]),
    at < 0 ? h("h3", {}, "The runs have the same events.") : [
      h("h3", {}, `The first ${counted(at, "event")} ${at === 1 ? "is" : "are"} the same. `, h("button", { onclick: go }, "Go to the difference")),
      row((some, side) => [h("ol", {}, around(some, side)), at >= steps[side].length && h("p", { class: "first" }, "The run ends.")]),
    ],
    h("h3", {}, "Faults"),
    row((some) => (faultsOf(some).length ? h("ol", {}, faultsOf(some)) : "none")),
  ].flat(2));
}
