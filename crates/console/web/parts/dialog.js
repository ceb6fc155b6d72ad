// Dialogs, and the buttons that open them.

import { refresh } from "../api.js";
import { useContext, useLayoutEffect, useRef, useState } from "../vendor/hooks.js";
import { ErrorNotice, html, Session, toast } from "./basics.js";
import { Icon } from "./icons.js";

/** It is open while it is rendered. The browser keeps the focus inside, and closes it on Escape. */
export function Dialog({ title, label = title, kind = "", close, children }) {
  const dialog = useRef();
  useLayoutEffect(() => {
    const [element, opener] = [dialog.current, document.activeElement];
    element.showModal();
    element.querySelector("input, select, textarea")?.focus();
    return () => {
      element.close();
      opener.focus({ preventScroll: true });
    };
  }, []);
  // A click beside a form must not throw its text away.
  const onClick = ({ target, currentTarget, clientX: x, clientY: y }) => {
    const { left, right, top, bottom } = currentTarget.getBoundingClientRect();
    const isBeside = target === currentTarget && (x < left || x > right || y < top || y > bottom);
    if (isBeside && !target.querySelector("form")) close();
  };
  return html`<dialog ref=${dialog} class=${kind} aria-label=${label} onCancel=${close} onClick=${onClick}>
    ${title && html`<header>
      <h2>${title}</h2>
      <button class="plain square" aria-label="Close" onClick=${close}><${Icon} name="close" /></button>
    </header>`}
    ${children}
  </dialog>`;
}

/** Runs `action` once at a time. Returns `{run, isBusy, error}`. */
export function useAction(action) {
  const [state, setState] = useState({});
  const run = async (event) => {
    event.preventDefault();
    if (state.isBusy) return;
    setState({ isBusy: true });
    setState(await action(event).then(() => ({}), (error) => ({ error })));
  };
  return { run, ...state };
}

/** A dialog that changes something. `submit` returns what to tell the user, or nothing if the dialog goes on. */
export function FormDialog({ title, kind, verb, isDangerous, isReady = true, submit, extra, close, children }) {
  const { run, isBusy, error } = useAction(async (event) => {
    const text = await submit(event.submitter?.name);
    if (!text) return;
    toast(text);
    close();
    refresh();
  });
  return html`<${Dialog} title=${title} kind=${kind} close=${close}>
    <form class="stack" autocomplete="off" onSubmit=${run}>
      ${children}
      ${error && html`<${ErrorNotice} error=${error} />`}
      <div class="row buttons">
        <button type="button" onClick=${close}>Cancel</button>
        <button class="primary ${isDangerous ? "danger" : ""}" disabled=${isBusy || !isReady}>${verb}</button>
        ${extra}
      </div>
    </form>
  <//>`;
}

/**
 * A button that opens `dialog` with the attributes `of`. They stay as they were at the click, so that the dialog cannot
 * turn to another object when the screen loads again.
 *
 * `may` says whether to offer the button, or names a call about which the session knows that. A read-only console has none.
 */
export function Opens({ dialog, of = {}, may = true, kind = "", icon, label, children }) {
  const [shown, show] = useState(null);
  const session = useContext(Session);
  const isOffered = !session.read_only && (typeof may === "string" ? session.may[may] : may);
  return html`${isOffered && html`<button type="button" class=${label ? "plain square" : kind} aria-label=${label} title=${label} onClick=${() => show(of)}>
      ${icon && html`<${Icon} name=${icon} />`}${children}
    </button>`}
    ${shown && html`<${dialog} ...${shown} close=${() => show(null)} />`}`;
}

/** Asks before something is destroyed. */
export const Confirm = ({ text, ...rest }) => html`<${FormDialog} isDangerous ...${rest}><p>${text}</p><//>`;
