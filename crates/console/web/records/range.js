// The range of a search. Each of its ends is an offset, or `@` and a time, and belongs to the range.

import { html } from "../parts/basics.js";
import { useLayoutEffect, useRef, useState } from "../vendor/hooks.js";
import { parseIn, timeIn } from "../zone.js";

/**
 * An address can have all that `ottla consume -o` takes, such as `@-1h`. A field for times could not show that.
 * @param {string} end
 */
const fitsTimeField = (end) => /^(@\d{4}-.*T.*(Z|[+-]\d\d:\d\d))?$/.test(end) && (!end || Date.parse(end.slice(1)) >= 0);

/**
 * @param {object} properties
 * @param {string} properties.from
 * @param {string} properties.to
 * @param {string} properties.zone
 * @param {(ends: {from?: string, to?: string}) => void} properties.set
 * @param {(isIncomplete: boolean) => void} properties.setIncomplete
 */
export function Range({ from, to, zone, set, setIncomplete }) {
  const given = !from && !to ? "" : [from, to].every(fitsTimeField) ? "times" : "offsets";
  const [chosen, choose] = useState(given);
  const kind = given || chosen;
  const group = useRef(/** @type {HTMLElement | null} */ (null));
  const check = () => setIncomplete(Boolean(group.current?.querySelector(":invalid")));
  useLayoutEffect(() => {
    choose(kind);
    check();
    return () => setIncomplete(false);
  }, [kind, from, to, zone]);
  /** @param {{target: HTMLSelectElement}} event */
  const onChange = ({ target }) => {
    choose(target.value);
    set({ from: "", to: "" });
  };
  const End = kind === "times" ? Time : Offset;
  return html`<select aria-label="Range" value=${kind} onChange=${onChange}>
      <option value="">All records</option>
      <option value="offsets">Between offsets</option>
      <option value="times">Between times</option>
    </select>
    ${kind && html`<div class="ends" ref=${group} onKeyUp=${check} onFocusOut=${check} onChange=${check}>
      <label>From <${End} label="From" end=${from} zone=${zone} set=${(/** @type {string} */ from) => set({ from })} /></label>
      <label>To <${End} label="To" end=${to} zone=${zone} extraMs=${999} set=${(/** @type {string} */ to) => set({ to })} /></label>
    </div>`}`;
}

/** @typedef {{label: string, end: string, zone: string, extraMs?: number, set: (end: string) => void}} EndProperties */

/** @param {EndProperties} properties */
function Offset({ label, end, set }) {
  /** @param {{target: HTMLInputElement}} event */
  const onChange = ({ target }) => set(target.value.trim());
  return html`<input ref=${useText(end)} aria-label=${label} inputmode="numeric" size="12" placeholder="Offset" onChange=${onChange} />`;
}

/**
 * The field has whole seconds. `extraMs` lets the last second count to its end.
 * @param {EndProperties} properties
 */
function Time({ label, end, zone, extraMs = 0, set }) {
  const shown = end && timeIn(Date.parse(end.slice(1)), zone).replace(" ", "T").slice(0, 19).replace(/:00$/, "");
  /** @param {{target: HTMLInputElement}} event */
  const onChange = ({ target }) => {
    if (target.validity.valid) set(target.value && `@${new Date(parseIn(target.value, zone) + extraMs).toISOString()}`);
  };
  return html`<input ref=${useText(shown)} aria-label=${label} type="datetime-local" step="1" min="1970-01-02T00:00" max="9999-01-01T00:00" onChange=${onChange} />`;
}

/**
 * Puts `text` into a field whenever it changes, as it does after Back. In between, the field keeps what is typed.
 * @param {string} text
 */
function useText(text) {
  const input = useRef(/** @type {HTMLInputElement | null} */ (null));
  useLayoutEffect(() => {
    const field = input.current;
    if (field && (field.value !== text || !field.validity.valid)) field.value = text;
  }, [text]);
  return input;
}
