// One record: its key, value and headers as JSON, text or bytes.

import { useQuery } from "../api.js";
import { bytes, number } from "../format.js";
import { Choice, Facts, html, Loaded, Notice } from "../parts/basics.js";
import { Dialog, Opens } from "../parts/dialog.js";
import { Icon } from "../parts/icons.js";
import { bytesOf } from "../records/formats.js";
import { useMemo, useState } from "../vendor/hooks.js";
import { BROWSER_ZONE, timeIn } from "../zone.js";
import { Produce } from "./produce.js";

/** Colours and hex dumps make many elements of each byte. */
const DECORATED_MAX = 64 * 1024;
const TOKENS = /"(?:[^"\\]|\\.)*(?:"(?:\s*:)?|$)|-?\d[\d.eE+-]*|true|false|null|\{\s*\}|\[\s*\]|[^]/g;

const OUTCOMES = {
  committed: "in a committed transaction",
  aborted: "in an aborted transaction",
  open: "in a transaction that is open, or behind an open one",
};

const hex = (data) => Array.from(data, (it) => it.toString(16).padStart(2, "0")).join(" ");

/**
 * Returns a function that highlights the pieces of a text. It must get all pieces, in their order.
 * @param {[number, number][]} marks The starts and ends of the matches, in ascending order.
 * @param {(text: string) => string} show Changes the text between the edges of marks.
 * @returns {(piece: string) => unknown[]}
 */
function marker(marks = [], show = String) {
  let [start, next] = [0, 0];
  return (piece) => {
    const [parts, end] = [/** @type {unknown[]} */ ([]), start + piece.length];
    let done = 0;
    while (next < marks.length && marks[next][0] < end) {
      const [from, until] = [Math.max(marks[next][0] - start, 0), marks[next][1] - start];
      parts.push(show(piece.slice(done, from)), html`<mark>${show(piece.slice(from, until))}</mark>`);
      done = until;
      if (until > piece.length) break;
      next += 1;
    }
    start = end;
    return [...parts, show(piece.slice(done))];
  };
}

const marked = ({ text, marks }, show) => marker(marks, show)(text);

/** Writes `\u00fc` as `ü`. What would be invisible, or would change the JSON, stays an escape. */
const readable = (json) => json.replace(/\\\\|(?:\\u[\da-fA-F]{4})+/g, (escapes) => {
  const text = JSON.parse(`"${escapes}"`);
  return /[\p{C}\p{Z}"\\]/u.test(text) ? escapes : text;
});

function coloured(token, shown) {
  const kind = token[0] === '"' ? (token.endsWith(":") ? "key" : "string") : /^-?\d/.test(token) ? "number" : /^\w{4}/.test(token) && "word";
  return kind ? html`<span class="json-${kind}">${shown}</span>` : shown;
}

/** One line for a table. */
export function preview(field) {
  if (!field?.size) return html`<span class="quiet">${field ? "empty" : "null"}</span>`;
  if (field.is_integer) return html`<span class="json-number">${marked(field)}</span> <span class="quiet" title="An integer of 8 bytes">int64</span>`;
  if (field.text == null || (field.text[0] === "\0" && !field.marks)) return html`<span class="quiet">${hex(bytesOf(field).slice(0, 80))}</span>`;
  const seemsJson = /^\s*(\{\s*"|\[\s*[{"\d])/.test(field.text);
  if (field.excerpt) return ["…", marked(field.excerpt, seemsJson ? readable : String)];
  if (!seemsJson) return marked(field);
  const mark = marker(field.marks, readable);
  return field.text.slice(0, 240).match(TOKENS).map((token) => coloured(token, mark(token)));
}

const inFull = (field) => (field?.text && !field.is_integer ? marked(field) : preview(field));

/** Works on the text, because parsing would round large numbers. */
function indented({ text, marks }) {
  const mark = marker(marks, readable);
  let depth = 0;
  const line = (step) => `\n${"  ".repeat(Math.min(40, (depth += step)))}`;
  return text.match(TOKENS).map((token) => {
    const shown = mark(token);
    if (!token.trim()) return null;
    if (token === "{" || token === "[") return [shown, line(1)];
    if (token === "}" || token === "]") return [line(-1), shown];
    if (token === ",") return [shown, line(0)];
    return token.endsWith(":") ? [coloured(token, shown), " "] : coloured(token, shown);
  });
}

function dump(data) {
  const lines = [];
  for (let at = 0; at < Math.min(data.length, DECORATED_MAX); at += 16) {
    const part = data.slice(at, at + 16);
    const text = String.fromCharCode(...part.map((it) => (it >= 32 && it < 127 ? it : 46)));
    lines.push(`${at.toString(16).padStart(4, "0")}  ${hex(part).padEnd(47)}  ${text}`);
  }
  return lines.join("\n");
}

function isJson(text) {
  try {
    return text.length <= DECORATED_MAX && typeof JSON.parse(text) === "object";
  } catch {
    return false;
  }
}

/** In an internal topic or with a `schema`, `field` is decoded, and the hex view shows the `stored` bytes. */
function Part({ title, field, stored, schema }) {
  const views = [isJson(field?.text) && ["json", "JSON"], field?.text != null && ["text", field.is_integer ? "Integer" : "Text"], ["hex", "Hex"]].filter(Boolean);
  const [view, setView] = useState(views[0][0]);
  const [isCopied, setCopied] = useState(false);
  const shown = useMemo(() => field && (view === "json" ? indented(field) : view === "text" ? marked(field) : dump(bytesOf(stored))), [field, view]);
  if (!field?.size) return html`<section class="field"><h3>${title}</h3><pre class="quiet">${field ? "empty" : "null"}</pre></section>`;
  const copy = () => navigator.clipboard.writeText(field.text ?? field.base64).then(() => setCopied(true));
  const isCut = field.is_cut || (view === "hex" && stored.size > DECORATED_MAX);
  return html`<section class="field" aria-label=${title}>
    <div class="row apart">
      <h3>${title} <span class="quiet">· ${bytes(stored.size)}${field !== stored && ", decoded"}${schema && !schema.error && ` with schema ${schema.id}`}</span></h3>
      <div class="entry">
        ${views.length > 1 && html`<${Choice} label="${title} as" of=${views} value=${view} set=${setView} />`}
        ${navigator.clipboard && !field.is_cut && html`<button class="plain small" onClick=${copy}>
          <${Icon} name=${isCopied ? "good" : "copy"} />${field.text == null ? "Copy as base64" : "Copy"}
        </button>`}
      </div>
    </div>
    <pre>${shown}</pre>
    ${schema?.error && html`<p>Not decoded: ${schema.error}</p>`}
    ${isCut && html`<p>Only the beginning is shown. <code>ottla consume</code> prints all of it.</p>`}
  </section>`;
}

function partOf(record, name) {
  const schema = record.schemas?.[name];
  const isDecoded = record.schemas ? schema && !schema.error : record.decoded;
  return { field: (isDecoded ? record.decoded : record)[name], stored: record[name], schema };
}

/** `place` is `PARTITION@OFFSET`. */
export function Record({ topic, place, filter, close }) {
  const [partition, offset] = place.split("@");
  const query = useQuery("record", { topic: topic.topic, partition, offset, filter }, { every: 0, event: "never" });
  return html`<${Dialog} kind="drawer" title="Offset ${offset} of partition ${partition}" close=${close}>
    <div class="stack"><${Loaded} query=${query}>${(record) => html`
      ${record.transaction === "aborted" && html`<${Notice} tone="bad" title="Its transaction was aborted"><p>Readers of committed records never get this record.</p><//>`}
      <${Facts} of=${[
        ["Topic", topic.topic],
        ["Time", [...new Set([BROWSER_ZONE, "UTC"])].map((zone) => html`<div>${timeIn(record.timestamp, zone)} <span class="quiet">${zone}</span></div>`)],
        ["Producer", record.producer == null ? "Not idempotent" : `${record.producer}${record.transaction ? `, ${OUTCOMES[record.transaction]}` : ""}`],
      ]} />
      <${Part} title="Key" ...${partOf(record, "key")} />
      <${Part} title="Value" ...${partOf(record, "value")} />
      ${record.header_count > 0 && html`<section class="field">
        <h3>Headers <span class="quiet">· ${number(record.header_count)}</span></h3>
        <div class="mono"><${Facts} of=${record.headers.map((it) => [inFull(it.key), inFull(it.value)])} /></div>
      </section>`}
      ${isEditable(record) && html`<div><${Opens} dialog=${Produce} of=${{ topic, record }} may=${topic.may.produce} icon="edit">Edit and produce again<//></div>`}`}<//></div>
  <//>`;
}

/** Whether the form can hold the record without changing it. */
function isEditable({ key, value, decoded, schemas, headers, header_count }) {
  const fields = [key, value, decoded?.key, decoded?.value, ...headers.flatMap((it) => [it.key, it.value])];
  const isName = (it) => it.size > 0 && it.base64 == null && !/[\r\n]/.test(it.text);
  const isInternal = decoded && !schemas;
  return !isInternal && !fields.some((it) => it?.is_cut) && headers.length === header_count && headers.every((it) => isName(it.key));
}
