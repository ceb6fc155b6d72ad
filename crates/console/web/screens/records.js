// The record browser. The node does the searching. What to search for is in the address, so it can be shared.

import { bytes, counted, number } from "../format.js";
import { Badge, Check, Choice, Empty, ErrorNotice, Facts, Finder, html, Meter, Notice } from "../parts/basics.js";
import { Icon } from "../parts/icons.js";
import { openRow } from "../parts/table.js";
import { Range } from "../records/range.js";
import { useSearch } from "../records/search.js";
import { go, link } from "../router.js";
import { useLayoutEffect, useState } from "../vendor/hooks.js";
import { Component } from "../vendor/preact.js";
import { BROWSER_ZONE, timeIn } from "../zone.js";
import { preview, Record } from "./record.js";

const ORDERS = [["newest", "Newest"], ["oldest", "Oldest"], ["live", "Live"]];
const SYNTAX = [
  ['paid "new york"', "The key, the value or a header contains each word"],
  ["key:ann value:paid header:trace", "That part contains the word"],
  ["key = customer-7", "The key is exactly this; also value, and header.NAME"],
  [".customer.age > 17", "A field of a JSON value; also = != < <= >=, and : for “contains”"],
  [".items[].sku = s1", "A field of any item; .items[0] is the first, and key.id is a field of the key"],
  ["paid OR refunded", "One of the terms matches; write OR in capitals"],
  ["NOT test -draft", "These terms do not match"],
  ["ann (paid OR refunded)", "Parentheses group terms; quotes make anything plain text"],
];
const OUTCOMES = {
  aborted: () => html`<${Badge} tone="bad">Aborted<//>`,
  open: () => html`<span title="When it was read, its transaction or an earlier one was open"><${Badge} tone="warn">Open<//></span>`,
};

export function Records({ topic, wishes }) {
  const { record, ...chosen } = wishes;
  const { filter = "", order = "newest", partition = "", from = "", to = "", uncommitted } = chosen;
  const zone = chosen.zone === "UTC" ? "UTC" : BROWSER_ZONE;
  const path = ["topics", topic.topic, "records"];
  const change = (changes) => go(path, { ...chosen, filter: text, ...changes });
  const [text, setText] = useState(filter);
  const [hasHelp, setHelp] = useState(false);
  const [isIncomplete, setIncomplete] = useState(false);
  useLayoutEffect(() => setText(filter), [filter]);
  const isLive = order === "live";
  const result = useSearch({
    topic: topic.topic,
    partitions: partition === "" ? [] : [Number(partition)],
    order,
    from: (!isLive && from) || null,
    to: (!isLive && to) || null,
    filter,
    read_committed: !uncommitted,
  });
  const onSubmit = (event) => {
    event.preventDefault();
    if (text === filter) result.restart();
    else change({});
  };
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
        ${BROWSER_ZONE !== "UTC" && html`<select aria-label="Time zone" value=${zone} onChange=${(event) => change({ zone: event.target.value === "UTC" ? "UTC" : null })}>
          <option>${BROWSER_ZONE}</option><option>UTC</option>
        </select>`}
        ${!isLive && html`<${Range} from=${from} to=${to} zone=${zone} set=${change} setIncomplete=${setIncomplete} />`}
        <${Check} label="Only committed" value=${!uncommitted} set=${(isOn) => change({ uncommitted: isOn ? null : 1 })} />
        ${!isIncomplete && html`<${Progress} ...${result} isLive=${isLive} hasFilter=${Boolean(filter)} />`}
      </div>
      ${hasHelp && html`<div class="help"><${Facts} of=${SYNTAX.map(([term, meaning]) => [html`<code>${term}</code>`, meaning])} /></div>`}
      ${isIncomplete
        ? html`<${Empty} icon="timeline" title="A time is not complete">Fill in its date, hours, minutes and seconds, or clear all of them.<//>`
        : html`<${Results} result=${result} href=${href} zone=${zone} isLive=${isLive} isNarrowed=${Boolean(filter || from || to || partition)} isCommitted=${!uncommitted} />`}
    </section>
    ${record && html`<${Record} topic=${topic} place=${record} filter=${result.error ? "" : filter} close=${() => location.replace(link(path, chosen))} />`}`;
}

function Results({ result, href, zone, ...view }) {
  const { records, error, left, end, is_range_read, isRunning, resume } = result;
  return html`${error ? html`<${ErrorNotice} error=${error} />` : html`<${Gaps} ...${result} isLive=${view.isLive} />`}
    ${records.length > 0 ? html`<${Rows} records=${records} href=${href} zone=${zone} />` : html`<${Nothing} ...${result} ...${view} />`}
    ${!view.isLive && left > 0 && !isRunning && html`<footer>
      <span>${end === "time" ? "The search pauses after 10 seconds. " : ""}${number(left)} more to go through${is_range_read && ", which match only if they were written late"}</span>
      <button class="small" onClick=${resume}>${end === "page" ? "Load more" : "Search on"}</button>
    </footer>`}`;
}

/** The reasons why records that the user looks for may not be among the rows. */
function Gaps({ missing, held, trimmed, fields, isRunning, isLive }) {
  const places = (offsets = {}) => Object.entries(offsets).map(([partition, offset]) => `offset ${offset} of partition ${partition}`).join(", ");
  const absent = isRunning && !isLive ? [] : Object.keys(fields.found).filter((it) => !fields.found[it]);
  return html`${missing.length > 0 && html`<${Notice} tone="warn" title="These partitions have not answered, so their records may be missing: ${missing.join(", ")}" />`}
    ${places(held) && html`<${Notice} tone="warn" title="An open transaction hides the records from ${places(held)}">
      <p>They appear when it ends. To see them at once, turn off “Only committed”.</p><//>`}
    ${places(trimmed) && html`<${Notice} tone="warn" title="The records before ${places(trimmed)} were deleted"><p>Retention or a trim has removed them.</p><//>`}
    ${absent.length > 0 && html`<${Notice} tone="warn" title="No record that was compared has the field ${absent.join(" or ")}">
      <p>A path begins at the top of the JSON, and upper and lower case differ in it.</p><//>`}
    ${fields.has_other_data && html`<${Notice} tone="warn" title="Some records have no fields to compare">
      <p>They are no JSON objects or arrays, or have more than 8 MiB. A word without a dot finds text in them.</p><//>`}`;
}

function Progress({ isRunning, isLive, hasFilter, records, found, searched, bytes: size, left, skipped, cursor, stop, resume }) {
  const words = hasFilter ? `${number(found)} found in ${number(searched)} · ${bytes(size)}` : counted(found, "record");
  return html`<div class="progress end">
    ${isRunning && (isLive ? cursor && html`<span class="live" role="img" aria-label="Listening" />` : html`<${Meter} part=${searched / (searched + left)} />`)}
    <span role=${isRunning ? undefined : "status"}>${words}${found > records.length && ` · the last ${number(records.length)} are shown`}${skipped > 0 && ` · ${number(skipped)} skipped to keep up`}</span>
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

const Rows = ({ records, href, zone, hasHeader = records.some((it) => it.matching_header) }) => html`<div class="scrolls" tabindex="0" role="group" aria-label="Records"><table aria-label="Records">
  <thead><tr>
    <th class="minor">Time (${zone})</th><th class="number minor">Partition</th><th class="number">Offset</th><th>Key</th><th>Value</th>${hasHeader && html`<th class="minor">Matching header</th>`}<th class="number minor">Size</th>
  </tr></thead>
  <tbody>${records.map((it) => html`<${Row} key="${it.partition}@${it.offset}" record=${it} href=${href(it)} zone=${zone} hasHeader=${hasHeader} />`)}</tbody>
</table></div>`;

/** A record never changes, so a live tail draws only the new rows. `href` changes with the zone. */
class Row extends Component {
  shouldComponentUpdate({ href, record, hasHeader }) {
    return href !== this.props.href || record !== this.props.record || hasHeader !== this.props.hasHeader;
  }

  render({ record, href, zone, hasHeader }) {
    const [{ key, value }, header] = [record.decoded ?? record, record.matching_header];
    return html`<tr class="opens" onClick=${openRow}>
      <td class="quiet minor">${timeIn(record.timestamp, zone)}</td>
      <td class="number minor">${record.partition}</td>
      <td class="number"><a href=${href} aria-label="Offset ${record.offset} of partition ${record.partition}">${record.offset}</a></td>
      <td class="mono ${record.decoded && !record.schemas ? "decoded" : "clipped"}">${preview(key)}</td>
      <td class="mono fills">${OUTCOMES[record.transaction]?.()}${preview(value)}</td>
      ${hasHeader && html`<td class="mono clipped minor">${header && [preview(header.key), ": ", preview(header.value)]}</td>`}
      <td class="number quiet minor">${bytes((record.key?.size ?? 0) + (record.value?.size ?? 0))}</td>
    </tr>`;
  }
}
