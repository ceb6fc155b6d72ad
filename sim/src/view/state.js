// The tabs below the lanes: the state of replicas, producers, transactions and groups at the selected event.

/** The most rows of a table. Those with the newest requests are shown. */
const STATE_ROWS_MAX = 60;

const range = (first, count) => (count > 1 ? `${first}–${first + count - 1}` : first);
const batchOf = (it) => it && `epoch ${it.producer_epoch}, sequence ${range(it.base_sequence, it.count)}`;
/** Member ids end with a UUID. */
const shortId = (id) => String(id).replace(/([\da-f]{4})[\da-f]{4}(-[\da-f]{4}){3}-[\da-f]{12}$/, "$1…");
const rowsOf = (table, cells) => [...table.values()].map((it) => ({ last: it.last, cells: cells(it, ...it.key) }));

/** For each tab, its columns and its rows. */
const STATES = {
  Producers: [["Producer id", "Partition", "Last sent", "Last acknowledged", "At offset"], ({ producers }) =>
    rowsOf(producers, (it, id, partition) => [id, partition, batchOf(it.sent), batchOf(it.acked), it.offset])],
  Transactions: [["Transactional id", "Producer id", "Epoch", "State", "Partitions"], ({ transactions }) =>
    rowsOf(transactions, (it, name) => [name, it.id, it.epoch, it.state, [...(it.parts ?? [])].join(", ")])],
  Groups: [["Group", "Member", "Epoch", "State", "Partitions"], ({ members, offsets }) => [
    ...rowsOf(members, (it, group, id) => [group, shortId(id), it.epoch, it.state, it.assigned?.join(", ")]),
    ...rowsOf(offsets, (it, group, partition) => [group, "", "", it.offset === undefined ? "no commit" : `committed ${it.offset}`, partition]),
  ]],
};

function showState() {
  const tab = (name) => h("button", { "aria-pressed": name === view.state, onclick: () => ((view.state = name), showState(), keepAddress()) }, name);
  const isLog = view.state === "Replicas";
  const time = `at ${seconds(view.selected.t, 6)} s`;
  const hadFocus = byId("logs").contains(document.activeElement);
  byId("logs").replaceChildren(
    h("div", { class: "bar" }, ["Replicas", ...Object.keys(STATES)].map(tab),
      h("span", { class: "quiet" }, isLog ? `${view.partition} ${time}; e2 is leader epoch 2` : `what the nodes have answered, ${time}`)),
    ...(isLog ? logsTable() : [stateTable(...STATES[view.state])]),
  );
  if (hadFocus) byId("logs").querySelector("[aria-pressed=true]").focus();
}

function stateTable(columns, rowsAt) {
  const all = rowsAt(clientsAt(view.selected)).sort((a, b) => b.last.index - a.last.index);
  const rows = all.slice(0, STATE_ROWS_MAX).map(({ last, cells }) => {
    const response = responses.get(last.index);
    const answer = response?.index <= view.selected.index ? response : undefined;
    const outcome = !answer ? "no answer yet" : (answer.error ?? "ok");
    const link = h("button", { class: "link", onclick: () => select(answer ?? last) }, `${last.api} of ${nameOf(last.machine)}: ${outcome}`);
    return h("tr", { class: !answer ? "fault" : answer.error && "bad" }, cells.map((it) => h("td", {}, it ?? "")), h("td", {}, link));
  });
  const head = h("tr", {}, [...columns, "Last request"].map((it) => h("th", { scope: "col" }, it)));
  return h("div", { class: "scrolls state", tabindex: 0 },
    rows.length ? h("table", {}, h("thead", {}, head), h("tbody", {}, rows)) : h("p", { class: "quiet" }, "None so far."),
    all.length > rows.length && h("p", { class: "quiet" }, `and ${counted(all.length - rows.length, "older row")}`));
}

function logsTable() {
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
  return [
    h("div", { class: "scrolls log", tabindex: 0 }, rows.length ? table : h("p", { class: "quiet" }, "No node has this partition yet.")),
    h("ul", { class: "legend" }, Object.entries(legend).map(([name, text]) => h("li", {}, h("i", { class: name }), text))),
  ];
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
