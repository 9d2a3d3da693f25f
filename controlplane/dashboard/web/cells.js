// What the cells of the API server's tables mean: their age by now, their order, and whether they show trouble. Pure.

import { period } from "./dom.js";

/** @typedef {import("./api.js").Row} Row */

/** @type {[string, RegExp][]} */
const TONES = [
  ["bad", /Err|Fail|BackOff|NotReady|Unknown|OOM|Evicted|Invalid|OutOf|ExitCode|Signal|Exceeded|Lost/],
  ["warn", /Pending|Creating|Init|Gated|Terminating|Warning|Disabled/],
  ["good", /^(Running|Ready|Completed?|Succeeded|Bound|Active)$/],
];
const PERIODS = ["Age", "Last Seen", "First Seen", "Last Schedule", "Duration"];
/** @type {Record<string, number>} */
const SECONDS = { s: 1, m: 60, h: 3600, d: 86400, y: 365 * 86400 };
/** @type {Record<string, number>} The power of 1000, or with `i` of 1024, that a quantity's suffix stands for. */
const POWERS = { n: -3, u: -2, m: -1, k: 1, K: 1, M: 2, G: 3, T: 4, P: 5, E: 6 };
const collator = new Intl.Collator("en", { numeric: true });

/**
 * The server has written the ages, and sends a row again only when its object changes.
 * @param {Row} row
 * @param {string} column
 * @param {number} nowMs
 */
export function textOf({ cells, createdMs, receivedMs }, column, nowMs) {
  const text = cells[column] ?? "";
  const later = (/** @type {string} */ age) => period(secondsOf(age) + (nowMs - receivedMs) / 1000);
  if (column === "Age" && createdMs) return period((nowMs - createdMs) / 1000);
  if (column === "Restarts") return text.replace(/\w+(?= ago)/, later);
  return /Seen$|^Last Schedule$/.test(column) ? text.replace(/^\d\w+/, later) : text;
}

/**
 * `bad`, `warn`, `good`, or empty if the row says nothing about its object's health.
 * @param {Row["cells"]} cells
 */
export function toneOf({ Status, Type, Ready = "", Desired }) {
  const status = Status ?? Type ?? "";
  const tone = TONES.find(([, pattern]) => pattern.test(status))?.[0] ?? "";
  const [ready, wanted = Desired] = Ready.split("/");
  const isWaiting = Boolean(ready) && Number(ready) < Number(wanted) && !/^(Completed|Succeeded)$/.test(status);
  return isWaiting && tone !== "bad" ? "warn" : tone;
}

/**
 * Sorts periods and quantities by their size, and the numbers within other texts as numbers.
 * @template T
 * @param {T[]} items
 * @param {string} column
 * @param {(item: T) => string} text
 */
export function sorted(items, column, text) {
  const sizeOf = PERIODS.includes(column) ? secondsOf : quantity;
  const keyed = items.map((item) => ({ item, text: text(item) })).map((one) => ({ ...one, size: sizeOf(one.text) }));
  const hasSizes = keyed.every(({ text, size }) => !text || !Number.isNaN(size));
  keyed.sort((a, b) => (hasSizes ? (a.size || 0) - (b.size || 0) : collator.compare(a.text, b.text)));
  return keyed.map(({ item }) => item);
}

/**
 * NaN for another text.
 * @param {string} text such as `250m` or `1.5Gi`
 */
export function quantity(text) {
  const [, number, prefix = "", binary] = /^([\d.]+)(?:([numkKMGTPE])(i)?)?$/.exec(text) ?? [];
  return Number(number) * (binary ? 1024 : 1000) ** (POWERS[prefix] ?? 0);
}

/** @param {string} age such as `3m20s` */
function secondsOf(age) {
  const parts = [...(age.split(" ")[0] ?? "").matchAll(/(\d+)([smhdy])/g)];
  return parts.reduce((sum, [, count, unit = ""]) => sum + Number(count) * (SECONDS[unit] ?? 0), 0);
}
