// The language of the search. The help in `page.html` describes it.

/** The fields that can be searched for. */
const FIELDS = {
  time: (event) => event.t / 1e6,
  node: (event) => run.machines[event.machine],
  to: (event) => run.machines[event.to],
  ...Object.fromEntries(
    "kind api version error bytes partition epoch offset end synced hw isr call file level site".split(" ").map((key) => [key, (event) => event[key]]),
  ),
};

/** These look into the fields of a message, and of the other half of its exchange. */
const SLICES = { producer: "producer_id", transaction: "transactional_id", group: "group_id", member: "member_id" };

function sliceMatcher(field, wanted) {
  const pattern = new RegExp(`${field}: "?${wanted.replace(/\W/g, "\\$&")}("|,|}|$)`, "i");
  return (event) => isMessage(event) && [event, events[event.request] ?? responses.get(event.index)].some((it) => pattern.test(it?.fields));
}

/** A test for the events that match a search. */
function matcher(search) {
  const tests = search.toLowerCase().split(/\s+/).filter(Boolean).map((term) => {
    const test = termMatcher(term.replace(/^-(?=.)/, ""));
    return /^-./.test(term) ? (event) => !test(event) : test;
  });
  return (event) => tests.every((test) => test(event));
}

function termMatcher(term) {
  if (term === "dropped") return isDropped;
  if (term === "unsynced") return (event) => event.isAtRisk === true;
  if (term === "error") return (event) => event.error !== undefined || event.level === "error";
  const [, key, operator, wanted] = term.match(/^(\w+)([=<>])(.+)$/) ?? [];
  if (operator === "=" && Object.hasOwn(SLICES, key)) return sliceMatcher(SLICES[key], wanted);
  if (!Object.hasOwn(FIELDS, key ?? "")) {
    return (event) => (event.words ??= `${nameOf(event.machine)} ${event.text} ${event.fields ?? ""}`.toLowerCase()).includes(term);
  }
  const field = FIELDS[key];
  if (operator === "<") return (event) => field(event) < Number(wanted);
  if (operator === ">") return (event) => field(event) > Number(wanted);
  if (key === "offset") return (event) => event.offset <= Number(wanted) && Number(wanted) < event.end;
  const isMachine = key === "node" || key === "to";
  return (event) => {
    const value = String(field(event)).toLowerCase();
    return value === wanted || (isMachine && value === `node-${wanted}`) || (key === "error" && value.includes(wanted));
  };
}
