// The record browser. The node does the searching. What to search for is in the address, so it can be shared.

import { search } from "../api.js";
import { bytes, clock, counted, day, number, time } from "../format.js";
import { Check, Choice, Empty, ErrorNotice, Facts, Finder, html, Meter, Notice } from "../parts/basics.js";
import { Icon } from "../parts/icons.js";
import { openRow } from "../parts/table.js";
import { go, link } from "../router.js";
import { useEffect, useLayoutEffect, useRef, useState } from "../vendor/hooks.js";
import { Component } from "../vendor/preact.js";
import { preview, Record } from "./record.js";

const PAGE = 50;
/** More rows push the first ones out. */
const ROWS_MAX = 1000;
const LIVE_ROWS_MAX = 200;
const RETRY_MS = 2000;
const ORDERS = [["newest", "Newest"], ["oldest", "Oldest"], ["live", "Live"]];
const SYNTAX = [
  ['paid "new york"', "The key, the value or a header contains each word"],
  ["key:ann value:paid header:trace", "That part contains the word"],
  ["key=customer-7", "The key is exactly this"],
  [".items.0.price > 100", "A field of a JSON value; also = != < <= >=, and : for “contains”"],
  ["paid OR refunded", "One of the terms matches; write OR in capitals"],
  ["NOT test -draft", "These terms do not match"],
  ["ann (paid OR refunded)", "Parentheses group terms; quotes make OR, NOT and parentheses plain text"],
];

/** Runs the search, and again when `request` changes. */
function useSearch(request) {
  const [state, setState] = useState({ records: [], searched: 0, bytes: 0, skipped: 0, found: 0 });
  const running = useRef();
  const run = async (before) => {
    running.current?.abort();
    const { signal } = (running.current = new AbortController());
    const isLive = request.order === "live";
    let now = { records: [], searched: 0, bytes: 0, skipped: 0, found: 0, ...before, isRunning: true, end: null, error: null };
    const base = now;
    const take = (line) => {
      if (!line.records) return;
      // A live tail counts each line by itself, and a search from the start of its request.
      const from = isLive ? now : base;
      const records = isLive ? [...line.records, ...now.records].slice(0, LIVE_ROWS_MAX) : [...now.records, ...line.records].slice(-ROWS_MAX);
      const [searched, bytes, skipped] = ["searched", "bytes", "skipped"].map((name) => from[name] + (line[name] ?? 0));
      // A partition that was left out of the first page is not in the cursor.
      const missing = isLive ? line.missing : [...new Set([...(now.missing ?? []), ...line.missing])];
      setState((now = { ...now, ...line, records, searched, bytes, skipped, missing, found: now.found + line.records.length }));
    };
    setState(now);
    try {
      do await search({ ...request, limit: PAGE, cursor: now.cursor }, signal, take);
      while (isLive);
      setState({ ...now, isRunning: false });
    } catch (error) {
      if (signal.aborted) return;
      setState({ ...now, isRunning: false, error });
      // A new topic may not be ready yet, and a live tail should outlast a restart.
      if (error.isTemporary && (isLive || now.found === 0)) setTimeout(() => signal.aborted || run(now), RETRY_MS);
    }
  };
  useLayoutEffect(() => {
    const restart = () => request.order !== "live" && run();
    run();
    addEventListener("produced", restart);
    return () => {
      running.current.abort();
      removeEventListener("produced", restart);
    };
  }, [JSON.stringify(request)]);
  const stop = () => {
    running.current.abort();
    setState((old) => ({ ...old, isRunning: false, end: "stopped" }));
  };
  return { ...state, stop, restart: () => run(), resume: () => run(state) };
}

export function Records({ topic, wishes }) {
  const { record, ...chosen } = wishes;
  const { filter = "", order = "newest", partition = "", from = "", uncommitted } = chosen;
  const path = ["topics", topic.topic, "records"];
  const change = (changes) => go(path, { ...chosen, filter: text, ...changes });
  const [text, setText] = useState(filter);
  const [hasHelp, setHelp] = useState(false);
  useLayoutEffect(() => setText(filter), [filter]);
  const isLive = order === "live";
  const result = useSearch({
    topic: topic.topic,
    partitions: partition === "" ? [] : [Number(partition)],
    order,
    from: (!isLive && from) || null,
    filter,
    read_committed: !uncommitted,
  });
  const onSubmit = (event) => {
    event.preventDefault();
    if (text === filter) result.restart();
    else change({});
  };
  const held = Object.entries(result.held ?? {}).map(([partition, offset]) => `offset ${offset} of partition ${partition}`);
  const href = (it) => link(path, { ...chosen, record: `${it.partition}@${it.offset}` });
  return html`<section class="card records">
      <form class="tools" role="search" onSubmit=${onSubmit}>
        <${Finder} isWide label="Search records" placeholder="Search keys, values and headers, or try .amount > 100" value=${text} set=${setText} />
        <div class="row">
          <button>Search</button>
          <button type="button" class="plain square" aria-label="How to search" title="How to search" aria-expanded=${hasHelp}
            onClick=${() => setHelp(!hasHelp)}><${Icon} name="info" /></button>
          <${Choice} label="Order" of=${ORDERS} value=${order} set=${(order) => change({ order })} />
        </div>
      </form>
      <div class="tools">
        <select aria-label="Partition" value=${partition} onChange=${(event) => change({ partition: event.target.value })}>
          <option value="">All partitions</option>
          ${topic.partitions.map((it) => html`<option value=${it.partition}>Partition ${it.partition}</option>`)}
        </select>
        ${!isLive && html`<${Seek} order=${order} from=${from} set=${(from) => change({ from })} />`}
        <${Check} label="Only committed" value=${!uncommitted} set=${(isOn) => change({ uncommitted: isOn ? null : 1 })} />
        <${Progress} ...${result} isLive=${isLive} hasFilter=${Boolean(filter)} />
      </div>
      ${hasHelp && html`<div class="help"><${Facts} of=${SYNTAX.map(([term, meaning]) => [html`<code>${term}</code>`, meaning])} /></div>`}
      ${result.error && html`<${ErrorNotice} error=${result.error} />`}
      ${result.missing?.length > 0 && html`<${Notice} tone="warn" title="These partitions have not answered, so their records may be missing: ${result.missing.join(", ")}" />`}
      ${held.length > 0 && html`<${Notice} tone="warn" title="An open transaction hides the records from ${held.join(", ")}">
        <p>They appear when it ends. To see them at once, turn off “Only committed”.</p><//>`}
      ${result.records.length > 0 ? html`<${Rows} records=${result.records} href=${href} />` : html`<${Nothing} ...${result} isLive=${isLive} isNarrowed=${Boolean(filter || from || partition)} isCommitted=${!uncommitted} />`}
      ${!isLive && result.left > 0 && !result.isRunning && html`<footer>
        <span>${result.end === "time" ? "The search pauses after 10 seconds. " : ""}${number(result.left)} more to go through</span>
        <button class="small" onClick=${result.resume}>${result.end === "page" ? "Load more" : "Search on"}</button>
      </footer>`}
    </section>
    ${record && html`<${Record} topic=${topic} place=${record} filter=${result.error ? "" : filter} close=${() => location.replace(link(path, chosen))} />`}`;
}

/** `from` is an offset, or `@` and a time. */
function Seek({ order, from, set }) {
  const given = from === "" ? "" : from.startsWith("@") ? "time" : "offset";
  const [kind, setKind] = useState(given);
  useEffect(() => void (given && setKind(given)), [given]);
  const at = given === "time" && new Date(from.slice(1));
  return html`<select aria-label="Start at" value=${kind} onChange=${(event) => (setKind(event.target.value), set(""))}>
      <option value="">From the ${order === "oldest" ? "start" : "end"}</option>
      <option value="offset">From an offset</option>
      <option value="time">From a time</option>
    </select>
    ${kind === "offset" && html`<input aria-label="Offset" type="number" min="0" placeholder="Offset"
      defaultValue=${given === "offset" ? from : ""} onChange=${(event) => set(event.target.value)} />`}
    ${kind === "time" && html`<input aria-label="Time" type="datetime-local" step="1" defaultValue=${at ? `${day(at)}T${clock(at)}` : ""}
      onChange=${(event) => set(event.target.value && `@${new Date(event.target.value).toISOString()}`)} />`}`;
}

function Progress({ isRunning, isLive, hasFilter, found, searched, bytes: size, left, skipped, cursor, stop, resume }) {
  const words = hasFilter ? `${number(found)} found in ${number(searched)} · ${bytes(size)}` : counted(found, "record");
  return html`<div class="progress end">
    ${isRunning && (isLive ? cursor && html`<span class="live" role="img" aria-label="Listening" />` : html`<${Meter} part=${searched / (searched + left)} />`)}
    <span role=${isRunning ? undefined : "status"}>${words}${skipped > 0 && ` · ${number(skipped)} skipped to keep up`}</span>
    ${isRunning && html`<button class="small" onClick=${stop}>${isLive ? "Pause" : "Stop"}</button>`}
    ${!isRunning && isLive && html`<button class="small" onClick=${resume}>Resume</button>`}
  </div>`;
}

function Nothing({ isRunning, isLive, isNarrowed, isCommitted, error, left, searched, held }) {
  if (error) return null;
  if (isLive) return html`<${Empty} icon="timeline" title=${isRunning ? "Waiting for new records" : "Paused"}>Records appear here as they are produced.<//>`;
  if (isRunning) return html`<${Empty} icon="search" title="Searching…" />`;
  if (left !== 0) return html`<${Empty} icon="search" title="Nothing found so far" />`;
  if (isNarrowed) return html`<${Empty} icon="search" title="No record matches">A record must match all terms, unless <code>OR</code> stands between them. A field of JSON begins with a dot: <code>.status = paid</code><//>`;
  const hasOthers = isCommitted && (searched > 0 || Object.keys(held ?? {}).length > 0);
  return html`<${Empty} icon="topics" title=${hasOthers ? "This topic has no committed records" : "This topic has no records"} />`;
}

const Rows = ({ records, href, hasHeader = records.some((it) => it.matching_header) }) => html`<div class="scrolls" tabindex="0" role="group" aria-label="Records"><table aria-label="Records">
  <thead><tr>
    <th class="minor">Time</th><th class="number minor">Partition</th><th class="number">Offset</th><th>Key</th><th>Value</th>${hasHeader && html`<th class="minor">Matching header</th>`}<th class="number minor">Size</th>
  </tr></thead>
  <tbody>${records.map((it) => html`<${Row} key="${it.partition}@${it.offset}" record=${it} href=${href(it)} hasHeader=${hasHeader} />`)}</tbody>
</table></div>`;

/** A record never changes, so a live tail draws only the new rows. */
class Row extends Component {
  shouldComponentUpdate({ href, record, hasHeader }) {
    return href !== this.props.href || record !== this.props.record || hasHeader !== this.props.hasHeader;
  }

  render({ record, href, hasHeader }) {
    const [{ key, value }, header] = [record.decoded ?? record, record.matching_header];
    return html`<tr class="opens" onClick=${openRow}>
      <td class="quiet minor">${time(record.timestamp)}</td>
      <td class="number minor">${record.partition}</td>
      <td class="number"><a href=${href} aria-label="Offset ${record.offset} of partition ${record.partition}">${record.offset}</a></td>
      <td class="mono ${record.decoded && !record.schemas ? "decoded" : "clipped"}">${preview(key)}</td>
      <td class="mono fills">${preview(value)}</td>
      ${hasHeader && html`<td class="mono clipped minor">${header && [preview(header.key), ": ", preview(header.value)]}</td>`}
      <td class="number quiet minor">${bytes((record.key?.size ?? 0) + (record.value?.size ?? 0))}</td>
    </tr>`;
  }
}
