// Calls to the node.

import { useEffect, useState } from "./vendor/hooks.js";

const TOKEN = "ottla-token";
/** A slow answer is asked for again only after so many times its duration. */
const PATIENCE = 10;
const PAUSE_MS_MAX = 15_000;
/** A query is stale if it waits for so long, and three times as long as usual. */
const LATE_MS = 5000;

/** For each query on the screen whose data could not be renewed: when they came. */
const stale = new Map();

function markStale(query, since) {
  if (stale.get(query) === since) return;
  if (since == null) stale.delete(query);
  else stale.set(query, since);
  dispatchEvent(new Event("stale"));
}

/** The time of the oldest data on the screen that could not be renewed, if there are any. */
export function useStaleSince() {
  const [since, setSince] = useState();
  useEffect(() => {
    const update = () => setSince(stale.size ? Math.min(...stale.values()) : undefined);
    update();
    addEventListener("stale", update);
    return () => removeEventListener("stale", update);
  }, []);
  return since;
}

export class Problem extends Error {
  constructor({ status, error, next, stakes }) {
    super(error);
    Object.assign(this, { status, next, stakes, isTemporary: [0, 404, 429, 503].includes(status) });
  }
}

/** Makes all queries on the screen load again. */
export const refresh = () => dispatchEvent(new Event("refresh"));

async function send(path, options) {
  const headers = { "X-Ottla-Token": localStorage.getItem(TOKEN) ?? "none", "Content-Type": "application/json" };
  const response = await fetch(`api/v1/${path}`, { ...options, headers }).catch(unreachable);
  if (response.ok) return response;
  if (response.status === 401 && path !== "login") dispatchEvent(new Event("session"));
  const body = await response.json().catch(() => ({ error: `the node answers ${response.status} ${response.statusText}` }));
  throw new Problem({ ...body, status: response.status });
}

function unreachable() {
  throw new Problem({ status: 0, error: "the node does not answer", next: "check that it runs" });
}

export async function get(name, args = {}, signal = undefined) {
  const given = Object.entries(args).filter(([, value]) => value != null);
  const response = await send(given.length ? `${name}?${new URLSearchParams(given)}` : name, { signal });
  return response.json().catch(unreachable);
}

export async function post(name, body = {}) {
  const response = await send(name, { method: "POST", body: JSON.stringify(body) });
  return response.json().catch(unreachable);
}

export async function logIn(user, password) {
  localStorage.setItem(TOKEN, (await post("login", { user, password })).token);
  dispatchEvent(new Event("session"));
}

export async function logOut() {
  await post("logout");
  localStorage.removeItem(TOKEN);
  dispatchEvent(new Event("session"));
}

/** Passes each line of a search to `take`. Returns why the search has ended. */
export async function search(body, signal, take) {
  const response = await send("search", { method: "POST", body: JSON.stringify(body), signal });
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  for (;;) {
    const { value, done } = await reader.read().catch(unreachable);
    if (done || signal.aborted) unreachable();
    const lines = (rest + value).split("\n");
    rest = lines.pop();
    for (const line of lines.map((it) => JSON.parse(it))) {
      if (line.error) throw new Problem(line);
      take(line);
      if (line.end) return line.end;
    }
  }
}

/**
 * Loads `{data, error}`, and again `every` so many milliseconds while the page is visible. After an error, the old
 * data stay, and count as stale. Without a `name` it loads nothing.
 */
export function useQuery(name, args = {}, { every = 3000, event = "refresh" } = {}) {
  const key = JSON.stringify([name, args]);
  const [state, setState] = useState({});
  useEffect(() => {
    if (!name) return;
    const query = Symbol();
    let timer, running, watch, answeredAt, lastMs;
    const load = async () => {
      clearTimeout(timer);
      running?.abort();
      const { signal } = (running = new AbortController());
      const began = performance.now();
      clearTimeout(watch);
      watch = setTimeout(() => markStale(query, answeredAt), Math.max(LATE_MS, 3 * Math.min(lastMs ?? 0, LATE_MS)));
      const result = await get(name, args, signal).then((data) => ({ data }), (error) => ({ error }));
      if (signal.aborted) return;
      const isRefused = [400, 403, 404].includes(result.error?.status);
      clearTimeout(watch);
      if (!result.error || isRefused) answeredAt = result.error ? undefined : Date.now();
      markStale(query, result.error && answeredAt);
      // One slow answer can be that of a node that was frozen, so it does not delay the next.
      const tookMs = performance.now() - began;
      const usualMs = Math.min(tookMs, lastMs ?? tookMs);
      lastMs = tookMs;
      setState((old) => ({ key, data: old.key === key && !isRefused ? old.data : undefined, ...result }));
      // Each refusal is a line in the audit log.
      if (!every || [400, 403].includes(result.error?.status)) return;
      const again = () => (document.hidden ? (timer = setTimeout(again, 500)) : load());
      timer = setTimeout(again, Math.max(every, Math.min(PAUSE_MS_MAX, PATIENCE * usualMs)));
    };
    load();
    addEventListener(event, load);
    return () => {
      clearTimeout(timer);
      clearTimeout(watch);
      markStale(query, undefined);
      running.abort();
      removeEventListener(event, load);
    };
  }, [key]);
  return state.key === key ? state : {};
}
