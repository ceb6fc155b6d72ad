// Times are in the browser's zone. The record browser can use UTC instead, as most logs do.

import { time } from "./format.js";

export const BROWSER_ZONE = Intl.DateTimeFormat().resolvedOptions().timeZone;

/**
 * @param {number} ms
 * @param {string} zone `UTC`, or that of the browser.
 */
export function timeIn(ms, zone) {
  const isDate = ms !== -1 && !Number.isNaN(new Date(ms).getTime());
  return zone === "UTC" && isDate ? new Date(ms).toISOString().replace("T", " ").replace("Z", "") : time(ms);
}

/**
 * The milliseconds of a time such as `2026-01-31T12:00`.
 * @param {string} text
 * @param {string} zone
 */
export const parseIn = (text, zone) => Date.parse(zone === "UTC" ? `${text}Z` : text);
