// The formats in which the form writes a key, a value or a header.

/**
 * @typedef {{text?: string, base64?: string, is_integer: boolean}} Field
 * @typedef {{id: string, format: string, message: string | null, error: string | null}} SchemaUse
 * @typedef {"key" | "value"} Part
 * @typedef {Record<Part, Field | null> & {decoded?: Record<Part, Field>, schemas?: Partial<Record<Part, SchemaUse>>}} Stored
 * @typedef {{subject?: {subject: string, version: number, id: number, format: string}, doubt?: string}} Expectation
 * @typedef {Record<Part, Expectation> & {newest: Stored | null}} Conventions
 *
 * @typedef {object} Entry What the form holds of one of them.
 * @property {string} text
 * @property {string} [format] A key of `PLAIN`, or the id of a schema.
 * @property {string} [message] Of a Protobuf schema.
 */

/** @type {Record<string, string>} */
export const SCHEMA_FORMATS = { AVRO: "Avro", PROTOBUF: "Protobuf", JSON: "JSON Schema" };
export const PLAIN = { text: "Text", json: "JSON", integer: "8-byte integer", base64: "Base64", null: "Null" };

/** @param {Field} field */
export const bytesOf = ({ base64, text }) => (base64 == null ? new TextEncoder().encode(text) : Uint8Array.from(atob(base64), (it) => it.charCodeAt(0)));

/** @param {Field} field */
const base64Of = (field) => field.base64 ?? btoa(Array.from(bytesOf(field), (it) => String.fromCharCode(it)).join(""));

/**
 * Text with control characters is edited as bytes, because an input would change or hide them.
 * @param {Field | null} field
 * @param {boolean} hasLines Whether the input can have several lines.
 * @returns {Entry}
 */
export function plainEntry(field, hasLines) {
  if (!field) return { text: "", format: "null" };
  const { text, is_integer } = field;
  if (text == null || /\p{Cc}/u.test(text.replace(hasLines ? /[\t\n]/g : /\t/g, ""))) return { text: base64Of(field), format: "base64" };
  return { text, format: is_integer ? "integer" : "text" };
}

/**
 * @param {Stored} record
 * @param {Part} part
 * @returns {Entry}
 */
export function entryOf(record, part) {
  const schema = record.schemas?.[part];
  if (!schema || schema.error) return plainEntry(record[part], part === "value");
  return { text: record.decoded?.[part].text ?? "", format: schema.id, message: schema.message ?? "" };
}

/**
 * The schemas that can be chosen, the likeliest first.
 * @param {Part} part
 * @param {Conventions | undefined} conventions
 * @param {Stored | undefined} original
 */
export function schemasFor(part, conventions, original) {
  const subject = conventions?.[part].subject;
  const all = subject ? [{ id: String(subject.id), format: subject.format, origin: `version ${subject.version} of ${subject.subject}` }] : [];
  for (const [record, origin] of /** @type {const} */ ([[original, "as the original"], [conventions?.newest, "as the newest record"]])) {
    const schema = record?.schemas?.[part];
    if (schema && !schema.error && !all.some((it) => it.id === schema.id)) all.push({ id: schema.id, format: schema.format, origin });
  }
  return all.map(({ id, format, origin }) => ({ id, format, label: `${SCHEMA_FORMATS[format]}, ${origin}` }));
}

/**
 * What the topic's readers expect. The format is empty if that is not known, so that the user must choose.
 * @param {Part} part
 * @param {Conventions | undefined} conventions
 */
export function expected(part, conventions) {
  const [schema] = schemasFor(part, conventions, undefined);
  const newest = conventions?.newest;
  if (schema) return { format: schema.id, message: (schema.format === "PROTOBUF" && newest?.schemas?.[part]?.message) || "" };
  if (!conventions || conventions[part].doubt) return { format: "" };
  const field = newest?.[part];
  return { format: field?.is_integer ? "integer" : /^\s*\{\s*"/.test(field?.text ?? "") ? "json" : "text" };
}

/**
 * An entry as the node takes it.
 * @param {Entry} entry
 * @param {string} name For errors.
 */
export function written({ text, format = "text", message }, name) {
  if (format === "null") return null;
  if (!(format in PLAIN)) return { schema: { id: format, message: message || null, json: text } };
  if (format !== "json") return { [format]: text };
  try {
    JSON.parse(text);
  } catch (error) {
    throw Object.assign(new Error(`the ${name} is not JSON`), { next: /** @type {Error} */ (error).message });
  }
  return { text };
}

/**
 * The bytes of the original. Encoding its JSON again could give others, and so another key.
 * @param {Field | null} field
 */
export const asStored = (field) => field && (field.base64 == null ? { text: field.text } : { base64: field.base64 });
