// Dialogs that show what a change will do. They send that with the change, and the node refuses to do more (src/api/plan.rs).

import { post, useQuery } from "../api.js";
import { useState } from "../vendor/hooks.js";
import { Check, html, Loaded, Notice, sentence } from "./basics.js";
import { FormDialog } from "./dialog.js";

/** @typedef {{effect: {warnings: string[]}, lines: string[], rows: any, has_grown?: boolean}} Plan */

/** @param {unknown} error */
const planOf = (error) => /** @type {{stakes?: Plan}} */ (error).stakes;

/**
 * Loads the plan of `call` with `args`, which are null while the form is incomplete. The plan does not change under the
 * user's hand: a new one comes only with other `args`, or with a refusal.
 * @param {object} properties
 * @param {string} properties.call
 * @param {string} [properties.from] The call that gives the plan.
 * @param {object | null} properties.args
 * @param {Plan} [properties.given] A plan that needs no loading.
 * @param {boolean} [properties.sendsRows] Whether the change takes the rows of its plan.
 * @param {(plan: Plan) => unknown} [properties.details] Draws the rows.
 * @param {(plan: Plan) => boolean} [properties.isReady]
 * @param {(answer: any) => string} properties.done Returns what to tell the user.
 * @param {unknown} [properties.below] Fields that follow the plan.
 * @param {unknown} [properties.children]
 */
export function Planned({ call, from = `${call}/plan`, args, given, sendsRows, details, isReady = () => true, done, below, children, ...dialog }) {
  const key = JSON.stringify(args);
  const query = useQuery(args && !given ? from : null, args ?? {}, { every: 0, event: "never" });
  const [refusal, setRefusal] = useState(/** @type {{key: string, plan: Plan, acceptsMore?: boolean} | null} */ (null));
  const refused = refusal?.key === key ? refusal : null;
  /** @type {Plan | undefined} */
  const plan = refused?.plan ?? given ?? query.data;
  const submit = async () => {
    const body = { ...args, shown: plan?.effect, rows: sendsRows ? plan?.rows : undefined, accepts_more: refused?.acceptsMore };
    return done(await post(call, body).catch((error) => {
      const now = planOf(error);
      if (now) setRefusal({ key, plan: now });
      throw error;
    }));
  };
  return html`<${FormDialog} isDangerous ...${dialog} isReady=${Boolean(plan && isReady(plan))} submit=${submit}>
    ${children}
    ${args && html`<${Loaded} query=${{ ...query, data: plan }}>${(/** @type {Plan} */ it) => html`
      ${it.effect.warnings.map((text) => html`<${Notice} tone="warn" role="alert" title=${sentence(text)} />`)}
      ${details?.(it)}
      ${it.lines.length > 0 && html`<div class="plan">${it.lines.map((text) => html`<p>${sentence(text)}.</p>`)}</div>`}`}<//>`}
    ${refused?.plan.has_grown && html`<${Check} label="Go ahead even if this grows further" value=${Boolean(refused.acceptsMore)}
      set=${(/** @type {boolean} */ acceptsMore) => setRefusal({ ...refused, acceptsMore })} />`}
    ${below}
  <//>`;
}

/**
 * A form whose change is mostly harmless. If the node answers with a plan, a second dialog shows it, and Cancel leads back.
 * @template {object} Body
 * @param {object} properties
 * @param {string} properties.call
 * @param {(button?: string) => Body} properties.body
 * @param {(answer: any, body: Body) => string} properties.done Returns what to tell the user.
 * @param {(plan: Plan, body: Body) => object} properties.asks Returns the attributes of the second dialog.
 * @param {() => void} properties.close
 */
export function Guarded({ call, body, done, asks, close, ...form }) {
  const [asked, setAsked] = useState(/** @type {{args: Body, plan: Plan} | null} */ (null));
  const submit = (/** @type {string | undefined} */ button) => {
    const args = body(button);
    return post(call, args).then((answer) => done(answer, args), (error) => {
      const plan = planOf(error);
      if (!plan) throw error;
      setAsked({ args, plan });
    });
  };
  if (!asked) return html`<${FormDialog} ...${form} submit=${submit} close=${close} />`;
  const finish = (/** @type {unknown} */ answer) => {
    close();
    return done(answer, asked.args);
  };
  return html`<${Planned} ...${asks(asked.plan, asked.args)} call=${call} args=${asked.args} given=${asked.plan} done=${finish} close=${() => setAsked(null)} />`;
}
