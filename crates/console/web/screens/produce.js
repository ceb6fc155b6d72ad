// Writes one record, by default as the topic's other records are written.

import { post, useQuery } from "../api.js";
import { ErrorNotice, Field, html, Notice, Pairs, sentence, toast, useForm } from "../parts/basics.js";
import { FormDialog } from "../parts/dialog.js";
import { asStored, entryOf, expected, PLAIN, plainEntry, schemasFor, written } from "../records/formats.js";
import { useRef, useState } from "../vendor/hooks.js";

const HASHES = { murmur2: "Java", crc32: "librdkafka", fnv1a: "Sarama" };
const PARTS = {
  key: { label: "Key", formats: ["text", "json", "integer", "base64"] },
  value: { label: "Value", formats: Object.keys(PLAIN) },
};
const HEADER_FORMATS = ["text", "integer", "base64", "null"];

/** With `record`, the form begins as a copy of it. */
export function Produce({ topic, record, close }) {
  const { data: conventions, error } = useQuery("produce/conventions", { topic: topic.topic }, { every: 0, event: "never" });
  const original = (part) => (record?.[part] || (record && part === "value") ? entryOf(record, part) : { text: "" });
  const [form, bind, set] = useForm({
    key: original("key"),
    value: original("value"),
    headers: record?.headers.map(headerRow) ?? [],
  });
  const entry = (part) => (form[part].format == null ? { ...expected(part, conventions), ...form[part] } : form[part]);
  const isKept = (part) => record && ["text", "format", "message"].every((it) => form[part][it] === original(part)[it]);
  const data = (part) => (isKept(part) ? asStored(record[part]) : part === "key" && !form.key.text ? null : written(entry(part), part));
  // The original's partition keeps the order of its key, whichever client has chosen it.
  const place = form.place ?? String(isKept("key") ? record.partition : (conventions?.partitioner ?? "murmur2"));
  const { send, leave, isWarned } = useWrite(close);
  const submit = () => send({
    topic: topic.topic,
    topic_id: topic.id,
    ...(place in HASHES ? { partitioner: place } : { partition: Number(place) }),
    key: data("key"),
    value: data("value"),
    headers: form.headers.map(({ key, value, format }) => [key, written({ text: value, format }, "header")]),
  });
  const headerFormat = (at) => html`<select aria-label="Format of header ${at + 1}" value=${form.headers[at].format ?? "text"}
    onInput=${(event) => set({ headers: form.headers.with(at, { ...form.headers[at], format: event.target.value }) })}>${options(HEADER_FORMATS)}</select>`;
  return html`<${FormDialog} kind="wide" title="Produce to ${topic.topic}" verb="Produce" isReady=${Boolean(conventions || error)} submit=${submit} close=${leave}>
    ${error && html`<${ErrorNotice} error=${error} />`}
    ${Object.keys(PARTS).map((part) => html`<${Entry} part=${part} entry=${entry(part)} conventions=${conventions} schemas=${schemasFor(part, conventions, record)}
      set=${(changes) => set({ [part]: { ...form[part], ...changes } })} />`)}
    <${Field} label="Partition"><select ...${bind("place")} value=${place}>
      ${Object.entries(HASHES).map(([hash, client]) => html`<option value=${hash}>By the key, as ${client} does</option>`)}
      ${topic.partitions.map(({ partition }) => html`<option value=${partition}>${partition}${partition === record?.partition && ", as the original"}</option>`)}
    </select><//>
    <${Pairs} legend="Headers" thing="header" of=${form.headers} set=${(headers) => set({ headers })} beside=${headerFormat} />
    ${isWarned && html`<div ref=${reveal}><${Notice} tone="warn" role="alert" title="The record is on its way, and may still be written">
      <p>It cannot be called back. Wait for the answer, or cancel again to close the form.</p><//></div>`}
  <//>`;
}

function headerRow(header) {
  const { text, format } = plainEntry(header.value, false);
  return { key: header.key.text, value: text, format };
}

const reveal = (element) => element?.scrollIntoView({ block: "center" });

const options = (formats) => formats.map((it) => html`<option value=${it}>${PLAIN[it]}</option>`);

/** The key or the value, with its format. */
function Entry({ part, entry: { text, format, message = "" }, conventions, schemas, set }) {
  const { label, formats } = PARTS[part];
  const input = { class: "mono", value: text, spellcheck: false, autocapitalize: "off", onInput: (event) => set({ text: event.target.value }) };
  const isUsed = part === "value" || text !== "";
  const isProtobuf = (id) => schemas.find((it) => it.id === id)?.format === "PROTOBUF";
  const lacksSchema = isUsed && schemas.length > 0 && ["text", "json", "integer"].includes(format);
  const doubt = conventions?.[part].doubt;
  const hint = lacksSchema ? "Readers that expect the topic's schema will fail on this record." : doubt ? sentence(doubt) : format === "null" && "In a compacted topic, this deletes the key.";
  const choose = ({ target }) => set({ format: target.value, message: isProtobuf(target.value) ? message : "" });
  const control = part === "key" ? html`<input placeholder="No key" ...${input} />` : html`<textarea rows="6" disabled=${format === "null"} ...${input} />`;
  return html`<div class="pair">
    <${Field} label=${label}>${control}<//>
    <${Field} label="${label} format" hint=${hint}><select required=${isUsed} value=${format} onInput=${choose}>
      ${format === "" && html`<option value="">Choose a format</option>`}
      ${schemas.map((it) => html`<option key=${it.id} value=${it.id}>${it.label}</option>`)}
      ${options(formats)}
    </select><//>
    ${isProtobuf(format) && html`<${Field} label="${label} message"><input class="mono" placeholder="The schema's first" autocapitalize="off"
      value=${message} onInput=${(event) => set({ message: event.target.value })} /><//>`}
  </div>`;
}

/** A request cannot be called back. So while it waits, the first attempt to leave the form only says that. */
function useWrite(close) {
  const [isWarned, setWarned] = useState(false);
  const write = useRef({}).current;
  const send = async (draft) => {
    write.isWaiting = true;
    try {
      const { partition, offset } = await post("produce", draft);
      dispatchEvent(new Event("produced"));
      return `Written to partition ${partition} at offset ${offset}`;
    } catch (error) {
      if (error.status === 0) error.next = "the record may have been written: look for it before you produce it again";
      if (write.hasLeft) toast(`The record was not confirmed: ${error.message}`);
      throw error;
    } finally {
      write.isWaiting = false;
      setWarned(false);
    }
  };
  const leave = (event) => {
    // A late answer must not close the next form.
    if (write.hasLeft) return;
    // A browser does not let a page refuse every Escape.
    if (write.isWaiting && !isWarned && event.cancelable) {
      event.preventDefault();
      return setWarned(true);
    }
    if (write.isWaiting) toast("The record may still be written");
    write.hasLeft = true;
    close();
  };
  return { send, leave, isWarned };
}
