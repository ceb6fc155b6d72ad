// Reads a run as `page.rs` and `pack.rs` write it. `page.rs` joins the scripts of this folder into
// one module. Times are in microseconds.

async function unpack(base64) {
  const text = atob(base64);
  const bytes = new Uint8Array(text.length);
  for (let i = 0; i < text.length; i++) bytes[i] = text.charCodeAt(i);
  const run = await new Response(new Blob([bytes]).stream().pipeThrough(new DecompressionStream("gzip"))).json();
  return { ...run, events: eventsOf(run.events) };
}

function eventsOf({ gaps, order, tables }) {
  const [columns, rows] = [tables.map(Object.entries), tables.map(() => 0)];
  let t = 0;
  return order.map((table, index) => {
    const [event, row] = [{ index, t: (t += gaps[index]) }, rows[table]++];
    for (const column of columns[table]) event[column[0]] = column[1][row];
    if (event.took !== undefined) event[event.kind === "disk" ? "returned" : "arrived"] = t + event.took;
    if (event.back !== undefined) event.request = index - event.back;
    return event;
  });
}

/** The fields of a message as an object. `Recording::brief` leaves out -1, false and what is empty, and cuts long texts. */
function fieldsOf(message) {
  const tokens = message.fields.match(/"(?:\\.|[^"\\])*"|\w+: |[{}[\]]|[^\s{}[\],"][^{}[\],"]*/g) ?? [];
  let at = 0;
  const items = () => {
    const [list, object] = [[], {}];
    while (at < tokens.length && tokens[at] !== "}" && tokens[at] !== "]") {
      if (tokens[at].endsWith(": ")) object[tokens[at++].slice(0, -2)] = value();
      else list.push(value());
    }
    at++;
    return { list, object };
  };
  const value = () => {
    const token = tokens[at++] ?? "";
    if (token === "{") return items().object;
    if (token === "[") return items().list;
    return /^-?\d{1,15}$/.test(token) ? Number(token) : token.replace(/^"(.*)"$/, "$1");
  };
  return items().object;
}
