// A table that sorts, filters and pages in the browser. It draws one page, however many rows it has.

import { number } from "../format.js";
import { useMemo, useState } from "../vendor/hooks.js";
import { Empty, Finder, html } from "./basics.js";
import { Icon } from "./icons.js";

const collator = new Intl.Collator("en", { numeric: true });

/** A column of numbers. */
export const numbers = (title, value, format = number, kind = "") => ({ title, value, show: (row) => format(value(row)), kind: `number ${kind}` });

/** A column of buttons. */
export const actions = (show) => ({ title: html`<span class="unseen">Actions</span>`, show, kind: "number" });

/**
 * A column is `{title, value, show, kind}`: `value` sorts and `show` draws. `id` tells rows apart. With `href`, the
 * first column is a link and the row opens it. With `filter`, the user can look for words in the columns with text.
 * `typed` is `[words, setWords]`, if the screen keeps them.
 */
export function Table({ label, columns, rows, id, href, filter, typed, tools, empty, sortBy, pageSize = 50 }) {
  const own = useState("");
  const [words, setWords] = typed ?? own;
  const [sort, setSort] = useState(sortBy);
  const [wantedPage, setPage] = useState(0);
  const sorted = useMemo(() => inOrder(rows, columns.find((it) => it.title === sort?.title), sort?.isDown), [rows, sort]);
  const chosen = useMemo(() => matching(sorted, columns, words), [sorted, words]);
  const page = Math.max(0, Math.min(wantedPage, Math.ceil(chosen.length / pageSize) - 1));
  const [from, until] = [page * pageSize, Math.min(chosen.length, (page + 1) * pageSize)];
  const heading = ({ title, value, kind = "" }) => {
    const isSorted = sort?.title === title;
    const resort = () => {
      setSort({ title, isDown: isSorted ? !sort.isDown : kind.includes("number") });
      setPage(0);
    };
    return html`<th class=${kind.replace("mono", "")} aria-sort=${isSorted ? (sort.isDown ? "descending" : "ascending") : undefined}>
      ${value ? html`<button type="button" onClick=${resort}>${title}${isSorted && html`<${Icon} name=${sort.isDown ? "down" : "up"} />`}</button>` : title}
    </th>`;
  };
  const cell = (row) => ({ value, show = value, kind }, at) => html`<td class=${kind}>
    ${href && at === 0 ? html`<a href=${href(row)}>${show(row)}</a>` : (show(row) ?? "–")}
  </td>`;
  return html`
    ${(filter || tools) && html`<div class="tools">
      ${filter && html`<${Finder} label=${filter} value=${words} set=${(text) => (setWords(text), setPage(0))} />`}${tools}
    </div>`}
    ${chosen.length > 0 && html`<div class="scrolls" tabindex="0" role="group" aria-label=${label}><table aria-label=${label}>
      <thead><tr>${columns.map(heading)}</tr></thead>
      <tbody>
        ${chosen.slice(from, until).map((row) => html`<tr key=${id(row)} class=${href && "opens"} onClick=${href && openRow}>
          ${columns.map(cell(row))}
        </tr>`)}
      </tbody>
    </table></div>`}
    ${rows.length === 0 && empty}
    ${rows.length > 0 && chosen.length === 0 && html`<${Empty} icon="search" title="Nothing matches the filter" />`}
    ${chosen.length > pageSize && html`<footer>
      <span>${number(from + 1)}–${number(until)} of ${number(chosen.length)}</span>
      <div class="row">
        <button type="button" class="square" aria-label="Previous page" disabled=${page === 0} onClick=${() => setPage(page - 1)}><${Icon} name="left" /></button>
        <button type="button" class="square" aria-label="Next page" disabled=${until === chosen.length} onClick=${() => setPage(page + 1)}><${Icon} name="right" /></button>
      </div>
    </footer>`}`;
}

/** A click on a row follows its first link, unless the user selects text. */
export function openRow(event) {
  if (!event.target.closest("a, button, dialog") && getSelection().isCollapsed) event.currentTarget.querySelector("a").click();
}

function inOrder(rows, column, isDown) {
  if (!column) return rows;
  const compare = (a, b) => (typeof a === "string" ? collator.compare(a, b) : a - b) * (isDown ? -1 : 1);
  const keyed = rows.map((row) => [column.value(row), row]);
  return keyed.sort(([a], [b]) => (a == null || b == null ? (a == null) - (b == null) : compare(a, b))).map(([, row]) => row);
}

function matching(rows, columns, text) {
  const words = text.toLowerCase().split(/\s+/).filter(Boolean);
  const searched = columns.filter((it) => it.value && !it.kind?.includes("number"));
  if (!words.length) return rows;
  return rows.filter((row) => {
    const all = searched.map((it) => it.value(row)).join(" ").toLowerCase();
    return words.every((word) => all.includes(word));
  });
}
