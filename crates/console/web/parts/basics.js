// The small parts that all screens use.

import { capital } from "../format.js";
import { link } from "../router.js";
import { useContext, useEffect, useId, useState } from "../vendor/hooks.js";
import htm from "../vendor/htm.js";
import { cloneElement, createContext, h } from "../vendor/preact.js";
import { Icon } from "./icons.js";

/** Values in a template become text or attributes, never markup. */
export const html = htm.bind(h);

/** The answer of the call `session`. */
export const Session = createContext();

export function Heading({ title, parent, below, badge, children }) {
  useEffect(() => void (document.title = `${title} · Ottla`), [title]);
  return html`<div class="heading">
    <div>
      ${parent && html`<a class="above" href=${link([parent.toLowerCase()])}>${parent} /</a>`}
      <div class="row"><h1>${title}</h1>${badge}</div>
      ${below && html`<p class="below">${below}</p>`}
    </div>
    <div class="row">${children}</div>
  </div>`;
}

export const Card = ({ title, tools, children }) => html`<section class="card">
  ${title && html`<header><h2>${title}</h2>${tools}</header>`}${children}
</section>`;

/** Each figure is `[name, value, {tone, note}]`. */
export const Figures = ({ of }) => html`<dl class="card figures">
  ${of.map(([name, value, { tone, note } = {}]) => html`<div>
    <dt>${name}</dt><dd class="toned ${tone || ""}">${value}${note && html`<small>${note}</small>`}</dd>
  </div>`)}
</dl>`;

export const Facts = ({ of }) => html`<dl class="facts">${of.map(([name, value]) => html`<dt>${name}</dt><dd>${value}</dd>`)}</dl>`;

export const Badge = ({ tone, children }) => html`<span class="badge ${tone ?? ""}">${children}</span>`;

/** A state that comes from the cluster's metadata. Without an active controller, they do not record failures. */
export const StateBadge = (badge) => h(Badge, useContext(Session).has_controller || badge.tone === "bad" ? badge : { children: "Unknown" });

export const Meter = ({ part, tone }) => html`<span class="meter ${tone ?? ""}">
  <span style=${{ width: `${part > 0 ? Math.max(2, 100 * Math.min(1, part)) : 0}%` }} />
</span>`;

/** A message of the node. What it has in backticks becomes code. */
export const sentence = (text) => capital(text).split("`").map((part, at) => (at % 2 ? html`<code>${part}</code>` : part));

export const Notice = ({ tone, title, role, children }) => html`<div class="notice ${tone}" role=${role}>
  <${Icon} name=${tone} /><div><p><strong>${title}</strong></p>${children}</div>
</div>`;

export function ErrorNotice({ error, isStale }) {
  // Kafka's name of the error is for searching. The words around it say the same.
  const [, what, code, why] = error.message.match(/^(.*?): ([A-Z]+(?:_[A-Z]+)+)(?: \(-?\d+\))?: (.*)$/s) ?? [];
  return html`<${Notice} tone=${isStale ? "warn" : "bad"} role="alert" title=${sentence(why ?? error.message)}>
    ${error.next && html`<p>${sentence(error.next)}</p>`}
    ${code && html`<p class="quiet"><small>${sentence(what)} · ${code}</small></p>`}
    ${isStale && html`<p class="quiet">This screen shows the last answer, and tries again.</p>`}
  <//>`;
}

export const Empty = ({ icon, title, children }) => html`<div class="empty">
  <${Icon} name=${icon} /><strong>${title}</strong>${children && html`<p>${children}</p>`}
</div>`;

/** Shows the state of a query. Its child is a function of the data. */
export function Loaded({ query: { data, error }, children }) {
  if (data === undefined && !error) return html`<div class="loading" role="status" aria-label="Loading" />`;
  return html`${error && html`<${ErrorNotice} error=${error} isStale=${data !== undefined} />`}${data !== undefined && children(data)}`;
}

export const Tabs = ({ path, of, current }) => html`<nav class="tabs" aria-label="Parts">
  ${of.map((it) => html`<a href=${link([...path, it])} aria-current=${it === current ? "page" : undefined}>${capital(it)}</a>`)}
</nav>`;

/** Each option is `[value, text]`. */
export const Choice = ({ label, of, value, set }) => html`<div class="choice" role="group" aria-label=${label}>
  ${of.map(([it, text]) => html`<button type="button" aria-pressed=${it === value} onClick=${() => set(it)}>${text}</button>`)}
</div>`;

export const Finder = ({ label, value, set, placeholder = label, isWide }) => html`<div class="finder ${isWide ? "wide" : ""}">
  <${Icon} name="search" />
  <input type="search" aria-label=${label} placeholder=${placeholder} spellcheck=${false} autocapitalize="off"
    value=${value} onInput=${(event) => set(event.target.value)} />
</div>`;

export const Check = ({ label, value, set }) => html`<label class="check">
  <input type="checkbox" checked=${value} onChange=${(event) => set(event.target.checked)} />${label}
</label>`;

/** Gives its child, an input, a label and a hint. */
export function Field({ label, hint, children }) {
  const id = useId();
  return html`<div class="field">
    <label for=${id}>${label}</label>
    ${cloneElement(children, { id, "aria-describedby": hint ? `${id}-hint` : undefined })}
    ${hint && html`<p id="${id}-hint">${hint}</p>`}
  </div>`;
}

/** The state of a form. `bind(name)` gives the attributes of the input for that value. */
export function useForm(initial) {
  const [form, setForm] = useState(initial);
  const set = (changes) => setForm((old) => ({ ...old, ...changes }));
  const bind = (name) => ({ value: form[name], onInput: (event) => set({ [name]: event.target.value }) });
  return [form, bind, set];
}

/** Edits a list of `{key, value}`. `beside(at)` gives further controls for a row. */
export function Pairs({ legend, thing, of, set, beside, examples = ["Key", "Value"] }) {
  const input = (at, part, placeholder) => html`<input class="mono" aria-label="${capital(part)} of ${thing} ${at + 1}"
    placeholder=${placeholder} required=${part === "key"} value=${of[at][part]}
    onInput=${(event) => set(of.with(at, { ...of[at], [part]: event.target.value }))} />`;
  return html`<fieldset class="field">
    <legend>${legend}</legend>
    ${of.map((_, at) => html`<div class="entry">
      ${input(at, "key", examples[0])}${input(at, "value", examples[1])}${beside?.(at)}
      <button type="button" class="plain square" aria-label="Remove ${thing} ${at + 1}" onClick=${() => set(of.toSpliced(at, 1))}>
        <${Icon} name="close" />
      </button>
    </div>`)}
    <div><button type="button" class="small" onClick=${() => set([...of, { key: "", value: "" }])}><${Icon} name="add" />Add a ${thing}</button></div>
  </fieldset>`;
}

export const toast = (text) => dispatchEvent(new CustomEvent("toast", { detail: { text } }));

export function Toasts() {
  const [shown, show] = useState();
  useEffect(() => {
    const listen = (event) => show(event.detail);
    const timer = setTimeout(show, 5000);
    addEventListener("toast", listen);
    return () => {
      clearTimeout(timer);
      removeEventListener("toast", listen);
    };
  }, [shown]);
  // Only a popover can lie above an open dialog.
  const raise = (element) => element?.isConnected && element.showPopover();
  return html`<div role="status">${shown && html`<div key=${shown} ref=${raise} class="toast" popover="manual">${shown.text}</div>`}</div>`;
}
