// Runs the parts of the suite. console.py starts it.

import assert from "node:assert/strict";
import { mkdirSync, readFileSync, rmSync } from "node:fs";
import { actions } from "./actions.js";
import { connectors } from "./connectors.js";
import { health, outages } from "./health.js";
import { links } from "./links.js";
import { produce } from "./produce.js";
import { rights } from "./rights.js";
import { scale } from "./scale.js";
import { schemas } from "./schemas.js";
import { screens } from "./screens.js";
import { search } from "./search.js";
import { MODULES, Site, WORK } from "./site.js";

const PARTS = { screens, actions, rights, search, produce, schemas, connectors, health, outages, links, scale };
const counts = { ok: 0, FAILED: 0 };

function say(word, name, detail) {
  counts[word] += 1;
  console.log(`${(performance.now() / 1000).toFixed(1).padStart(7)} s  ${word.padEnd(7)} ${name}${detail ? `: ${detail}` : ""}`);
}

/** The libraries in the repository are those of the lock file. Only an import and a comment differ. */
function librariesAreUnchanged() {
  const copies = { preact: "preact/dist/preact.mjs", hooks: "preact/hooks/dist/hooks.mjs", htm: "htm/dist/htm.module.js" };
  for (const [name, source] of Object.entries(copies)) {
    const published = readFileSync(`${MODULES}/${source}`, "utf8").replace('from"preact"', 'from"./preact.js"').replace(/^\/\/# sourceMappingURL.*\n?/m, "");
    const ours = readFileSync(new URL(`../../crates/console/web/vendor/${name}.js`, import.meta.url), "utf8");
    assert.ok(ours === published, `vendor/${name}.js differs from ${source}`);
  }
}

librariesAreUnchanged();
say("ok", "the libraries are the published ones");
for (const part of process.argv.length > 2 ? process.argv.slice(2) : Object.keys(PARTS)) {
  rmSync(`${WORK}/${part}`, { recursive: true, force: true });
  mkdirSync(`${WORK}/${part}`, { recursive: true });
  const site = new Site(`${WORK}/${part}`);
  let name = "start";
  try {
    // Each step goes on from the one before.
    for (const [title, step] of Object.entries(await PARTS[part](site))) {
      name = title;
      const detail = await step();
      const complaints = site.complaints.splice(0).join("\n");
      say(complaints ? "FAILED" : "ok", `${part}: ${name}`, complaints || detail);
    }
  } catch (error) {
    say("FAILED", `${part}: ${name}`, [error.stack, ...site.complaints].join("\n"));
    await site.page?.screenshot({ path: `${site.folder}/failure.png` }).catch(() => {});
  } finally {
    await site.close().catch((error) => say("FAILED", part, error.message));
  }
}
console.log(`console: ${counts.ok} passed, ${counts.FAILED} failed, 0 skipped`);
process.exit(counts.FAILED ? 1 : 0);
