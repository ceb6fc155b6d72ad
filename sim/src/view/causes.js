// What can have caused an event: its happens-before cone, and the step before it.

/**
 * A flag for each event that happened before `last`: it is on the same machine, or messages lead from it
 * to `last`. Faults act without messages, so all earlier ones count.
 */
function causesOf(last) {
  // For each machine, the latest time from which news reaches `last`.
  const known = run.machines.map((_, machine) => (last.machine === undefined || machine === last.machine ? last.t : -1));
  const isCause = new Uint8Array(events.length);
  for (let index = last.index; index >= 0; index--) {
    const event = events[index];
    if (event.arrived <= known[event.to]) known[event.machine] = Math.max(known[event.machine], event.t);
    isCause[index] = event.t <= known[event.machine] || event.kind === "fault" || event.kind === "heal";
  }
  return isCause;
}

/** When an event reaches a machine: a message arrives, a disk call returns, or the machine takes a step itself. */
function reaches(event, machine) {
  if (isMessage(event)) return event.to === machine ? event.arrived : undefined;
  if (event.machine !== machine || event.kind === "log") return undefined;
  return event.kind === "disk" ? event.returned : event.t;
}

/** The last thing that had reached the machine of an event. Timers are not recorded, so after a long gap it may be unrelated. */
function why(event) {
  if (event.kind === "fault" || event.kind === "heal") return undefined;
  if (event.machine === undefined) return events[event.index - 1];
  let [best, latest] = [undefined, -1];
  for (let index = event.index - 1; index >= 0; index--) {
    const time = reaches(events[index], event.machine);
    if (time <= event.t && time > latest) [best, latest] = [events[index], time];
  }
  return best;
}
