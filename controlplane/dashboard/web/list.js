// A live table of objects. Only the rows in sight are elements, so its length costs nothing.

import { follow } from "./api.js";
import { h, href, period, update } from "./dom.js";
import { EVENTS, NODES, USUAL, pathOf } from "./kinds.js";

/** @typedef {import("./api.js").Row} Row */
/** @typedef {{kind: string, namespace?: string, selectors?: Record<string, string>, filter?: HTMLInputElement}} Choice */

/** `--row` in style.css. */
const ROW_PX = 32;
const ROWS_BEYOND_SIGHT = 10;
/** Changes are gathered for this long, however many come. */
const DRAW_MS = 200;
const AGE_MS = 1000;
/** @type {Record<string, number>} */
const WIDTHS_PX = {
  Name: 260,
  Message: 420,
  Object: 220,
  Namespace: 130,
  Status: 150,
  Reason: 170,
  Node: 130,
  Age: 70,
  Ready: 70,
};
const WIDTH_PX = 110;
/** @type {[string, RegExp][]} */
const TONES = [
  ["bad", /Err|Fail|BackOff|NotReady|Unknown|OOM|Evicted/],
  ["warn", /Pending|Creating|Init|Terminating|Warning|Disabled/],
  ["good", /^(Running|Ready|Completed?|Bound|Active)$/],
];

/**
 * The page of one kind.
 * @param {HTMLElement} main
 * @param {string} kind
 * @param {string} namespace
 * @param {AbortSignal} signal
 */
export function showList(main, kind, namespace, signal) {
  const filter = h("input", { type: "search", id: "filter", placeholder: "Filter ( / )", "aria-label": "Filter" });
  const choice = h("input", { value: namespace, placeholder: "All namespaces", "aria-label": "Namespace", size: 14 });
  choice.addEventListener("change", () => (location.hash = href({ kind, namespace: choice.value.trim() })));
  const title = h("h1", {}, USUAL.get(kind) ?? kind);
  main.append(
    h("div", { class: "bar" }, title, kind !== NODES && choice, filter),
    ...liveTable({ kind, namespace, filter }, signal),
  );
}

/**
 * Returns the table, and the line that says how many rows it has and whether they are current.
 * @param {Choice} choice
 * @param {AbortSignal} signal
 */
export function liveTable({ kind, namespace = "", selectors = {}, filter }, signal) {
  const [head, body, summary] = [h("tr"), h("tbody"), h("p", { class: "faint" }, "Loading …")];
  const table = h("table", {}, h("thead", {}, head), body);
  const sheet = h("div", {}, table);
  const box = h("div", { class: "card list fill" }, sheet);
  /** @type {import("./api.js").Rows | undefined} */
  let state;
  /** @type {Row[]} */
  let rows = [];
  let isDue = false;

  function select() {
    isDue = false;
    if (!state) return;
    const words = (filter?.value ?? "").toLowerCase().split(" ").filter(Boolean);
    const matches = (/** @type {Row} */ row) =>
      words.every((word) => `${row.namespace} ${row.cells.join(" ")}`.toLowerCase().includes(word));
    const all = state.rows;
    rows = [...all.keys()]
      .sort()
      .flatMap((key) => all.get(key) ?? [])
      .filter(matches);
    if (kind === EVENTS) rows.sort((a, b) => b.version - a.version);
    const count = `${rows.length === all.size ? "" : `${rows.length} of `}${all.size} in all`;
    summary.textContent = !state.error ? count : state.isLoaded ? `${count}. Not current: ${state.error}` : state.error;
    summary.className = state.error ? "bad" : "faint";
    draw();
  }

  function draw() {
    const all = (state?.columns ?? []).map((column, at) => ({ ...column, at }));
    const columns = all.filter(({ name, priority }) => priority === 0 || name === "Node");
    const hasNamespace = !namespace && Boolean(rows[0]?.namespace);
    const names = [...(hasNamespace ? ["Namespace"] : []), ...columns.map(({ name }) => name)];
    update(head, names.map(heading));
    const first = Math.max(0, Math.min(Math.floor(box.scrollTop / ROW_PX), rows.length) - ROWS_BEYOND_SIGHT);
    const shown = rows.slice(first, first + Math.ceil(box.clientHeight / ROW_PX) + 2 * ROWS_BEYOND_SIGHT);
    sheet.style.paddingTop = `${first * ROW_PX}px`;
    sheet.style.height = `${(rows.length + 1) * ROW_PX}px`;
    table.setAttribute("aria-rowcount", String(rows.length + 1));
    const focused = body.contains(document.activeElement) && document.activeElement?.getAttribute("href");
    const line = (/** @type {Row} */ row) => {
      const link = href({ kind, namespace: row.namespace, name: row.name });
      const cells = columns.map(({ name, at }, place) => cell(name, row, row.cells[at], place === 0 && link));
      return h("tr", {}, hasNamespace && h("td", {}, row.namespace), ...cells);
    };
    update(body, shown.map(line));
    [...body.querySelectorAll("a")]
      .find((link) => link.getAttribute("href") === focused)
      ?.focus({ preventScroll: true });
  }

  void follow(pathOf(kind, namespace), selectors, signal, (changed) => {
    if (!isDue) setTimeout(select, state ? DRAW_MS : 0);
    [state, isDue] = [changed, true];
  });
  const ages = setInterval(draw, AGE_MS);
  signal.addEventListener("abort", () => clearInterval(ages));
  filter?.addEventListener("input", select);
  box.addEventListener("scroll", draw, { passive: true });
  for (const element of [box, filter])
    element?.addEventListener("keydown", (event) => moveFocus(/** @type {KeyboardEvent} */ (event), body));
  return [box, summary];
}

/** @param {string} name */
function heading(name) {
  const element = h("th", { scope: "col" }, name);
  element.style.width = `${WIDTHS_PX[name] ?? WIDTH_PX}px`;
  return element;
}

/**
 * @param {string} column
 * @param {Row} row
 * @param {unknown} value
 * @param {string | false} link
 */
function cell(column, row, value, link) {
  let text = String(value ?? "");
  // The server has written these ages, and sends a row again only when its object changes.
  if (column === "Age") text = period((Date.now() - row.createdMs) / 1000);
  if (column === "Last Seen") text = period(secondsOf(text) + (Date.now() - row.receivedMs) / 1000);
  const tone = ["Status", "Type"].includes(column) && TONES.find(([, pattern]) => pattern.test(text))?.[0];
  return h("td", { class: tone ?? false, title: text }, link ? h("a", { href: link }, text) : text);
}

/** @param {string} age such as `3m20s` */
function secondsOf(age) {
  /** @type {Record<string, number>} */
  const units = { s: 1, m: 60, h: 3600, d: 86400, y: 365 * 86400 };
  const parts = [...(age.split(" ")[0] ?? "").matchAll(/(\d+)([smhdy])/g)];
  return parts.reduce((sum, [, count, unit = ""]) => sum + Number(count) * (units[unit] ?? 0), 0);
}

/**
 * The arrow keys go from row to row.
 * @param {KeyboardEvent} event
 * @param {HTMLElement} body
 */
function moveFocus(event, body) {
  const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
  if (!step) return;
  const links = [...body.querySelectorAll("a")];
  links[links.findIndex((link) => link === document.activeElement) + step]?.focus();
  event.preventDefault();
}
