// What every screen says when its data may be old.

import { clock } from "../format.js";
import { html, Notice } from "./basics.js";

/**
 * `since` is the time of the oldest answer on the screen that could not be renewed.
 * @param {{ since: number | undefined, session: { node: number, has_controller: boolean }, isOverview: boolean }} properties
 */
export function Stale({ since, session, isOverview }) {
  if (since != null) {
    return html`<div class="pinned"><${Notice} tone="warn" role="status" title="This screen is stale: it shows the state of ${clock(since)}">
      <p class="quiet">Node ${session.node} has sent nothing newer. The console keeps asking.</p>
    <//></div>`;
  }
  return !session.has_controller && !isOverview && html`<${Notice} tone="bad" role="status" title="Node ${session.node} knows no active controller">
    <p class="quiet">Leaders and replicas are shown as they last were, and may be down. <a href="#/">The overview</a> names the nodes that do not answer.</p>
  <//>`;
}
