// The login, and the warning about listeners that have none.

import { logIn } from "../api.js";
import { ErrorNotice, Field, html, Notice, sentence, useForm } from "../parts/basics.js";
import { useAction } from "../parts/dialog.js";
import { useLayoutEffect, useRef } from "../vendor/hooks.js";

export function Login({ session }) {
  const [form, bind] = useForm({ user: "", password: "" });
  const { run, isBusy, error } = useAction(() => logIn(form.user, form.password));
  const element = useRef();
  useLayoutEffect(() => {
    document.title = "Log in · Ottla";
    element.current.querySelector("input").focus();
  }, []);
  return html`<form ref=${element} class="card stack" onSubmit=${run}>
    <div><h1>Log in</h1><p class="quiet">You have the same rights here as with a Kafka client.</p></div>
    ${session.ended && html`<${Notice} tone="info" role="status" title="Your session has ended"><p class="quiet">${sentence(session.ended)}.</p><//>`}
    <${Field} label="User"><input required autocomplete="username" autocapitalize="off" ...${bind("user")} /><//>
    <${Field} label="Password"><input required type="password" autocomplete="current-password" ...${bind("password")} /><//>
    ${error && html`<${ErrorNotice} error=${error} />`}
    <button class="primary" disabled=${isBusy}>Log in</button>
  </form>
  <${OpenListeners} session=${session} />`;
}

export const OpenListeners = ({ session }) => session.open_listeners.map(({ name, address }) => html`
  <${Notice} tone="bad" title="The listener ${name} is open to the network">
    <p class="quiet">
      ${sentence(`whoever can reach \`${address}\` gets in without a login. To require one, run \`ottla user create NAME\`, add these settings, and restart the node. A cluster also needs a trust store and a login between its nodes: docs/operating/security.md has all steps.`)}
    </p>
    <pre>${session.securing_lines.join("\n")}</pre>
  <//>`);
