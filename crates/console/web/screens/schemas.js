// The subjects of the schema registry, and the differences between their versions.

import { useQuery } from "../api.js";
import { Badge, Card, Empty, Field, Figures, Heading, html, Loaded } from "../parts/basics.js";
import { numbers, Table } from "../parts/table.js";
import { SCHEMA_FORMATS } from "../records/formats.js";
import { go, link } from "../router.js";

/**
 * @typedef {{subject: string, format: string, version: number, id: number}} Row
 * @typedef {Row & {versions: number[], level: string | null, lines: {change: string, text: string}[]}} Shown
 */

/** @type {Record<string, string>} */
const TAGS = { "+": "ins", "-": "del" };

/** @type {import("../parts/table.js").Column<Row>[]} */
const COLUMNS = [
  { title: "Subject", kind: "name clipped", value: (it) => it.subject },
  { title: "Format", value: (it) => SCHEMA_FORMATS[it.format] },
  numbers("Latest version", (it) => it.version),
  numbers("Id", (it) => it.id, String),
];

export function Subjects() {
  return html`<${Heading} title="Schemas" />
    <${Loaded} query=${useQuery("subjects", {}, { every: 15_000 })}>${(/** @type {Row[]} */ rows) => html`<${Card}>
      <${Table} label="Subjects" filter=${rows.length > 0 && "Filter subjects"} columns=${COLUMNS} rows=${rows}
        id=${(/** @type {Row} */ it) => it.subject} href=${(/** @type {Row} */ it) => link(["schemas", it.subject])}
        empty=${html`<${Empty} icon="schemas" title="No subjects yet">A serializer or <code>ottla schema register</code> adds one.<//>`} />
    <//>`}<//>`;
}

/** @param {{name: string, query: {version?: string, against?: string}}} properties */
export function Subject({ name, query: { version, against } }) {
  const query = useQuery("subject", { subject: name, version, against }, { every: 15_000 });
  /** @type {(key: string) => (event: {target: {value: string}}) => void} */
  const choose = (key) => (event) => go(["schemas", name], { version, against, [key]: event.target.value });
  /** @param {Shown} subject */
  const options = (subject) => subject.versions.map((it) => html`<option value=${it}>Version ${it}</option>`);
  return html`<${Heading} title=${name} parent="Schemas" badge=${query.data && html`<${Badge}>${SCHEMA_FORMATS[query.data.format]}<//>`} />
    <${Loaded} query=${query}>${(/** @type {Shown} */ subject) => html`
      <${Figures} of=${[["Version", subject.version], ["Id", subject.id], ["Versions", subject.versions.length], ["Compatibility", subject.level ?? "–"]]} />
      <${Card}>
        <div class="tools">
          <${Field} label="Show"><select value=${String(subject.version)} onChange=${choose("version")}>${options(subject)}</select><//>
          <${Field} label="Changes since"><select value=${against ?? ""} onChange=${choose("against")}>
            <option value="">No comparison</option>${options(subject)}
          </select><//>
        </div>
        <pre class="schema">${subject.lines.map((it) => html`<${TAGS[it.change] ?? "span"}>${against && `${it.change} `}${it.text}${"\n"}<//>`)}</pre>
      <//>`}<//>`;
}
