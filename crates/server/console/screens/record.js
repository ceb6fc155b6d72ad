// One record: its key, value and headers as JSON, text or bytes.

import { useQuery } from "../api.js";
import { bytes, number, time } from "../format.js";
import { Choice, Facts, html, Loaded } from "../parts/basics.js";
import { Dialog, Opens } from "../parts/dialog.js";
import { Icon } from "../parts/icons.js";
import { useMemo, useState } from "../vendor/hooks.js";
import { Produce } from "./produce.js";

/** Colours and hex dumps make many elements of each byte. */
const DECORATED_MAX = 64 * 1024;
const TOKENS = /"(?:[^"\\]|\\.)*(?:"(?:\s*:)?|$)|-?\d[\d.eE+-]*|true|false|null|\{\s*\}|\[\s*\]|[^]/g;

const raw = (field) => (field.text != null ? new TextEncoder().encode(field.text) : Uint8Array.from(atob(field.base64), (it) => it.charCodeAt(0)));
const hex = (data) => Array.from(data, (it) => it.toString(16).padStart(2, "0")).join(" ");

function coloured(token) {
  const kind = token[0] === '"' ? (token.endsWith(":") ? "key" : "string") : /^-?\d/.test(token) ? "number" : /^\w{4}/.test(token) && "word";
  return kind ? html`<span class="json-${kind}">${token}</span>` : token;
}

/** One line for a table. */
export function preview(field) {
  if (!field?.size) return html`<span class="quiet">${field ? "empty" : "null"}</span>`;
  if (field.text == null) return html`<span class="quiet">${hex(raw(field).slice(0, 80))}</span>`;
  return /^\s*(\{\s*"|\[\s*[{"\d])/.test(field.text) ? field.text.slice(0, 240).match(TOKENS).map(coloured) : field.text;
}

/** Works on the text, because parsing would round large numbers. */
function indented(text) {
  let depth = 0;
  const line = (step) => `\n${"  ".repeat(Math.min(40, (depth += step)))}`;
  return text.match(TOKENS).filter((it) => it.trim()).map((token) => {
    if (token === "{" || token === "[") return token + line(1);
    if (token === "}" || token === "]") return line(-1) + token;
    if (token === ",") return token + line(0);
    return token.endsWith(":") ? [coloured(token), " "] : coloured(token);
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

function Part({ title, field }) {
  const views = [isJson(field?.text) && ["json", "JSON"], field?.text != null && ["text", "Text"], ["hex", "Hex"]].filter(Boolean);
  const [view, setView] = useState(views[0][0]);
  const [isCopied, setCopied] = useState(false);
  const shown = useMemo(() => field && (view === "json" ? indented(field.text) : view === "text" ? field.text : dump(raw(field))), [field, view]);
  if (!field?.size) return html`<section class="field"><h3>${title}</h3><pre class="quiet">${field ? "empty" : "null"}</pre></section>`;
  const copy = () => navigator.clipboard.writeText(field.text ?? field.base64).then(() => setCopied(true));
  const isCut = field.is_cut || (view === "hex" && field.size > DECORATED_MAX);
  return html`<section class="field" aria-label=${title}>
    <div class="row apart">
      <h3>${title} <span class="quiet">· ${bytes(field.size)}</span></h3>
      <div class="entry">
        ${views.length > 1 && html`<${Choice} label="${title} as" of=${views} value=${view} set=${setView} />`}
        ${navigator.clipboard && !field.is_cut && html`<button class="plain small" onClick=${copy}>
          <${Icon} name=${isCopied ? "good" : "copy"} />${field.text == null ? "Copy as base64" : "Copy"}
        </button>`}
      </div>
    </div>
    <pre>${shown}</pre>
    ${isCut && html`<p>Only the beginning is shown. <code>ottla consume</code> prints all of it.</p>`}
  </section>`;
}

/** `place` is `PARTITION@OFFSET`. */
export function Record({ topic, place, close }) {
  const [partition, offset] = place.split("@");
  const query = useQuery("record", { topic: topic.topic, partition, offset }, { every: 0, event: "never" });
  return html`<${Dialog} kind="drawer" title="Offset ${offset} of partition ${partition}" close=${close}>
    <div class="stack"><${Loaded} query=${query}>${(record) => html`
      <${Facts} of=${[
        ["Topic", topic.topic],
        ["Time", time(record.timestamp)],
        ["Producer", record.producer == null ? "Not idempotent" : `${record.producer}${record.transactional ? ", in a transaction" : ""}`],
      ]} />
      <${Part} title="Key" field=${record.key} />
      <${Part} title="Value" field=${record.value} />
      ${record.header_count > 0 && html`<section class="field">
        <h3>Headers <span class="quiet">· ${number(record.header_count)}</span></h3>
        <div class="mono"><${Facts} of=${record.headers.map((it) => [preview(it.key), it.value?.text || preview(it.value)])} /></div>
      </section>`}
      ${isEditable(record) && html`<div><${Opens} dialog=${Produce} of=${{ topic, record }} icon="edit">Edit and produce again<//></div>`}`}<//></div>
  <//>`;
}

/** Whether the form can hold the record without changing it. */
function isEditable({ key, value, headers, header_count }) {
  const isLine = (it) => it?.text != null && !it.is_cut && !/[\r\n]/.test(it.text);
  return (!key || (isLine(key) && key.size > 0)) && !value?.is_cut && !value?.text?.includes("\r")
    && headers.length === header_count && headers.every((it) => isLine(it.key) && isLine(it.value));
}
