// A live table of objects. Only one page of its rows is elements, so its length costs little.

import { href } from "./address.js";
import { follow } from "./api.js";
import { sorted, textOf, toneOf } from "./cells.js";
import { every, h, table, update } from "./dom.js";
import { EVENTS, NODES, pathOf, titleOf } from "./kinds.js";
import { followUsage } from "./usage.js";

/**
 * @typedef {import("./api.js").Row} Row
 * @typedef {{kind: string, namespace: string, selectors?: Record<string, string>, filter?: HTMLInputElement,
 *   omitted?: string}} Choice `omitted` names a column that would be the same in all rows.
 */

export const PAGE_ROWS = 100;
/** Changes are gathered for this long, however many come. */
const DRAW_MS = 200;
const AGE_MS = 1000;

/**
 * The page of one kind.
 * @param {HTMLElement} main
 * @param {string} kind
 * @param {string} namespace
 * @param {AbortSignal} signal
 */
export function showList(main, kind, namespace, signal) {
  const filter = h("input", { type: "search", id: "filter", placeholder: "Filter ( / )", "aria-label": "Filter" });
  const deleted = h("a", { href: href({ kind, tab: "History", show: "deleted" }) }, "Deleted");
  const [box, footer] = liveTable({ kind, namespace, filter }, signal);
  box.classList.add("fill");
  main.append(h("div", { class: "bar" }, h("h1", {}, titleOf(kind)), deleted, filter), box, footer);
}

/**
 * Returns the table, and the line that says how many rows it has and whether they are current.
 * @param {Choice} choice
 * @param {AbortSignal} signal
 * @returns {[HTMLElement, HTMLElement]}
 */
export function liveTable({ kind, namespace, selectors = {}, filter, omitted }, signal) {
  const [box, summary] = [h("div", { class: "card list" }), h("p", { class: "faint" }, "Loading …")];
  const [back, forth] = [h("button", { type: "button" }, "Previous"), h("button", { type: "button" }, "Next")];
  const pager = h("span", { class: "bar", hidden: "" }, back, forth);
  // metrics-server cannot select pods by their node.
  const usage = selectors.fieldSelector
    ? new Map()
    : followUsage({ kind, namespace, name: "" }, selectors.labelSelector ?? "", signal);
  /** @type {import("./api.js").Rows | undefined} */
  let state;
  let order = { column: "", isDescending: false };
  let [first, isDue] = [0, false];

  /** @type {(row: Row, column: string) => string} */
  const text = (row, column) =>
    column === "Namespace"
      ? (row.cells.Namespace ?? row.namespace)
      : (usage.get(`${row.namespace} ${row.name}`)?.[column] ?? textOf(row, column, Date.now()));

  /** @param {Map<string, Row>} all */
  function select(all) {
    const words = (filter?.value ?? "").toLowerCase().split(" ").filter(Boolean);
    const matches = (/** @type {Row} */ row) =>
      words.every((word) => `${row.namespace} ${Object.values(row.cells).join(" ")}`.toLowerCase().includes(word));
    const rows = [...all.keys()]
      .sort()
      .flatMap((key) => all.get(key) ?? [])
      .filter(matches);
    if (kind === EVENTS) rows.sort((a, b) => b.version - a.version);
    const ordered = order.column ? sorted(rows, order.column, (row) => text(row, order.column)) : rows;
    return order.isDescending ? ordered.reverse() : ordered;
  }

  function draw() {
    isDue = false;
    if (!state) return;
    const rows = select(state.rows);
    first = Math.min(first, Math.max(0, Math.ceil(rows.length / PAGE_ROWS) - 1) * PAGE_ROWS);
    const shown = rows.slice(first, first + PAGE_ROWS);
    const [main = "", ...others] = state.columns
      .filter(({ name, priority }) => (priority === 0 || name === "Node") && name !== omitted)
      .map(({ name }) => name);
    const hasNamespace = !namespace && Boolean(rows[0]?.namespace) && !others.includes("Namespace");
    const columns = [main, ...(hasNamespace ? ["Namespace"] : []), ...others, ...(usage.size ? ["CPU", "Memory"] : [])];
    const cells = (/** @type {Row} */ row) =>
      columns.map((column, at) => cell(kind, row, column, text(row, column), at));
    const element = table(columns, shown.map(cells));
    for (const heading of element.querySelectorAll("th")) {
      if (heading.textContent === order.column) heading.ariaSort = order.isDescending ? "descending" : "ascending";
      heading.replaceChildren(h("button", { type: "button" }, heading.textContent));
    }
    const focused = box.contains(document.activeElement) && document.activeElement;
    update(box, [shown.length > 0 && element]);
    if (focused && !focused.isConnected)
      [...box.querySelectorAll("a"), ...box.querySelectorAll("button")]
        .find((other) => other.isEqualNode(focused))
        ?.focus({ preventScroll: true });

    [pager.hidden, back.disabled, forth.disabled] = [rows.length <= PAGE_ROWS, !first, !rows[first + PAGE_ROWS]];
    const range = pager.hidden ? "" : `Rows ${first + 1} to ${first + shown.length}; `;
    const count = `${range}${rows.length === state.rows.size ? "" : `${rows.length} of `}${state.rows.size} in all`;
    summary.textContent = !state.error ? count : state.isLoaded ? `${count}. Not current: ${state.error}` : state.error;
    summary.className = state.error ? "bad" : "faint";
  }

  /** @param {number} row */
  function turnTo(row) {
    first = row;
    draw();
    box.scrollTop = 0;
  }

  void follow(pathOf(kind, namespace), selectors, signal, (changed) => {
    if (!isDue) setTimeout(draw, state ? DRAW_MS : 0);
    [state, isDue] = [changed, true];
  });
  every(AGE_MS, signal, draw);
  filter?.addEventListener("input", () => turnTo(0));
  back.addEventListener("click", () => turnTo(first - PAGE_ROWS));
  forth.addEventListener("click", () => turnTo(first + PAGE_ROWS));
  box.addEventListener("click", ({ target }) => {
    if (!(target instanceof HTMLButtonElement)) return;
    order = { column: target.textContent, isDescending: order.column === target.textContent && !order.isDescending };
    turnTo(0);
  });
  for (const element of [box, filter])
    element?.addEventListener("keydown", (event) => moveFocus(/** @type {KeyboardEvent} */ (event), box));
  return [box, h("div", { class: "bar" }, pager, summary)];
}

/**
 * @param {string} kind
 * @param {Row} row
 * @param {string} column
 * @param {string} text
 * @param {number} place
 */
function cell(kind, { namespace, name, cells }, column, text, place) {
  if (text === "<none>") return "";
  if (place === 0) return h("a", { href: href({ kind, namespace, name }) }, text);
  if (column === "Node" && text) return h("a", { href: href({ kind: NODES, name: text }) }, text);
  const telling = ["Status", "Type", "Ready"].find((one) => one in cells);
  return column === telling ? h("span", { class: toneOf(cells) }, text) : text;
}

/**
 * The arrow keys go from row to row.
 * @param {KeyboardEvent} event
 * @param {HTMLElement} box
 */
function moveFocus(event, box) {
  const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
  if (!step) return;
  const rows = [...box.querySelectorAll("tbody tr")];
  rows[rows.findIndex((row) => row.contains(document.activeElement)) + step]?.querySelector("a")?.focus();
  event.preventDefault();
}
