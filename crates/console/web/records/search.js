// Runs a search, and collects its lines.

import { search } from "../api.js";
import { useLayoutEffect, useRef, useState } from "../vendor/hooks.js";

const PAGE = 50;
/** More rows push the first ones out. */
const ROWS_MAX = 1000;
/** A live tail skips only records that would push each other out of these rows. */
const LIVE_ROWS_MAX = 500;
const RETRY_MS = 2000;

/**
 * @typedef {object} Line
 * @property {object[]} records
 * @property {number} searched
 * @property {number} bytes
 * @property {number} [skipped]
 * @property {number[]} missing
 * @property {Record<string, number>} trimmed
 * @property {{found: Record<string, boolean>, has_other_data: boolean}} fields
 * @property {object} [cursor]
 * @property {object} [later]
 * @property {string | null} [end]
 *
 * @typedef {Line & {found: number, isRunning: boolean, error?: unknown}} State
 */

/** @type {State} */
const NOTHING = { records: [], searched: 0, bytes: 0, found: 0, missing: [], trimmed: {}, fields: { found: {}, has_other_data: false }, isRunning: true };

/**
 * @param {State} now
 * @param {Line} line
 * @param {State} base What the counts of the line start from.
 * @param {boolean} isLive
 * @returns {State}
 */
function extended(now, line, base, isLive) {
  const found = { ...now.fields.found };
  for (const [name, isFound] of Object.entries(line.fields.found)) found[name] ||= isFound;
  return {
    ...now,
    ...line,
    records: isLive ? [...line.records, ...now.records].slice(0, LIVE_ROWS_MAX) : [...now.records, ...line.records].slice(-ROWS_MAX),
    found: now.found + line.records.length,
    searched: base.searched + line.searched,
    bytes: base.bytes + line.bytes,
    skipped: (base.skipped ?? 0) + (line.skipped ?? 0),
    // A partition that was left out of the first page is not in the cursor.
    missing: isLive ? line.missing : [...new Set([...now.missing, ...line.missing])],
    trimmed: { ...now.trimmed, ...line.trimmed },
    fields: { found, has_other_data: now.fields.has_other_data || line.fields.has_other_data },
  };
}

/**
 * Runs the search, and again when `request` changes.
 * @param {{order: string}} request
 */
export function useSearch(request) {
  const [state, setState] = useState(NOTHING);
  const running = useRef(new AbortController());
  const isLive = request.order === "live";
  const run = async (before = NOTHING) => {
    running.current.abort();
    const { signal } = (running.current = new AbortController());
    /** @type {State} */
    let now = { ...before, isRunning: true, end: null, error: null };
    const base = now;
    // A live tail counts each line by itself, and a search from the start of its request.
    const take = (/** @type {Line} */ line) => line.records && setState((now = extended(now, line, isLive ? now : base, isLive)));
    setState(now);
    try {
      do await search({ ...request, limit: isLive ? LIVE_ROWS_MAX : PAGE, cursor: now.cursor, later: now.later }, signal, take);
      while (isLive);
      setState({ ...now, isRunning: false });
    } catch (error) {
      if (signal.aborted) return;
      setState({ ...now, isRunning: false, error });
      // A new topic may not be ready yet, and a live tail should outlast a restart.
      const { isTemporary } = /** @type {{isTemporary?: boolean}} */ (error);
      if (isTemporary && (isLive || now.found === 0)) setTimeout(() => signal.aborted || run(now), RETRY_MS);
    }
  };
  useLayoutEffect(() => {
    const restart = () => isLive || run();
    run();
    addEventListener("produced", restart);
    return () => {
      running.current.abort();
      removeEventListener("produced", restart);
    };
  }, [JSON.stringify(request)]);
  const stop = () => {
    running.current.abort();
    setState((old) => ({ ...old, isRunning: false, end: "stopped" }));
  };
  return { ...state, stop, restart: () => run(), resume: () => run(state) };
}
