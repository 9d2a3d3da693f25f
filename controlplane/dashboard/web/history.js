// The changes that `keelstone history` lists, each with its fields and the command that undoes it.

import { change as changeAddress, href, parameter } from "./address.js";
import { ApiError, json } from "./api.js";
import { changesBetween, excerpts } from "./changes.js";
import { choice, dateTime, failure, h, messageOf, table } from "./dom.js";
import { NAMESPACES, groupOf, kindOf, ownerLink } from "./kinds.js";
import { isLaterStep, makerOf, nameOf, objectOf, undoCommand } from "./undo.js";

/**
 * @typedef {import("./object.js").ApiObject} ApiObject
 * @typedef {{revision: number, time: string}} Moment
 * @typedef {Moment & {group: string, resource: string, namespace: string, name: string, action: string, authors: string[],
 *   before: ApiObject | null, after: ApiObject | null, error?: string}} Change
 * @typedef {{items: Change[], gap?: [number, number], next?: Moment}} Page
 */

/** One click shows this many more changes, and reads at most so many pages, which may be empty. */
export const [CHANGES_MAX, PAGES_MAX] = [100, 20];
const FIELDS_MAX = 100;
const PERIODS = { "1h": "Last hour", "24h": "Last day", all: "All time" };
const SELECTIONS = { changes: "Changes", deleted: "Deleted objects", status: "Changes, with status" };
/** @type {Record<string, string>} */
const TONES = { created: "good", deleting: "bad", deleted: "bad", unreadable: "warn", status: "faint" };
/** @type {Record<number, string>} */
const ADVICE = {
  403: "The history needs the ClusterRole keelstone:history, and the permission to read the objects.",
  404: "The history needs masters of Keelstone 0.3.0 or later.",
};

/**
 * An empty part of the target selects all.
 * @param {HTMLElement} main
 * @param {import("./object.js").Target} target
 * @param {AbortSignal} signal
 */
export function showHistory(main, { kind, namespace, name }, signal) {
  const [since, show] = [parameter("since") || (name ? "all" : "1h"), parameter("show") || "changes"];
  const scope = {
    ...scopeOf({ group: groupOf(kind), resource: kind.split("/").at(-1) ?? "", namespace, name }),
    since: since === "all" ? "" : since,
    status: String(show === "status"),
  };
  const [list, state] = [h("div", { class: "history" }), h("p", { class: "faint" })];
  const [reach, older] = [h("span", { class: "faint" }), h("button", { type: "button" }, "Older changes")];
  const again = h("button", { type: "button" }, "Reload");
  again.addEventListener("click", () => dispatchEvent(new Event("hashchange")));
  const controls = [
    choice("Show", Object.entries(SELECTIONS), show, (show) => changeAddress({ show })),
    choice("Period", Object.entries(PERIODS), since, (since) => changeAddress({ since })),
  ];
  main.append(h("div", { class: "bar" }, ...controls, again, reach), list, h("div", { class: "bar" }, older, state));
  /** @type {Change[]} Read, but not shown yet. */
  const waiting = [];
  /** @type {Partial<Moment> | undefined} */
  let next = {};
  const deleted = new Set();

  /** @param {Change} change */
  function isWanted(change) {
    if (show !== "deleted") return true;
    // A deletion in several steps is listed once.
    const uid = objectOf(change)?.metadata.uid;
    return change.action.startsWith("delet") && !deleted.has(uid) && Boolean(deleted.add(uid));
  }

  async function read() {
    [older.hidden, state.textContent] = [true, "Loading …"];
    if (!reach.textContent) {
      const { oldest } = await json(`/history?${new URLSearchParams({ namespace: scope.namespace })}`, signal);
      reach.textContent = `The history reaches back to ${dateTime(oldest.time)} (revision ${oldest.revision}).`;
    }
    for (let pages = 0; next && pages < PAGES_MAX && waiting.length < CHANGES_MAX; pages++) {
      const page = await readPage(scope, next.revision, signal);
      waiting.push(...page.items.filter(isWanted));
      next = page.next;
      const gap = page.gap && `This master's backup lacks revisions ${page.gap.join(" to ")}; another may have them.`;
      if (gap) list.before(h("p", { class: "note warn" }, gap));
    }
    for (const change of waiting.splice(0, CHANGES_MAX))
      list.append(entry(change, { isAlone: Boolean(name), hasNamespace: !namespace, show }, signal));
    older.hidden = !next && !waiting.length;
    if (next?.time && !waiting.length) state.textContent = `Read back to ${dateTime(next.time)}.`;
    else state.textContent = list.children.length ? "" : "Nothing in this period.";
  }

  function readMore() {
    read().catch((/** @type {unknown} */ error) => {
      const advice = error instanceof ApiError && ADVICE[error.code];
      const note = h("div", { class: "note warn" }, advice, h("p", {}, messageOf(error)));
      state.replaceChildren(advice ? note : failure(error));
      older.hidden = !list.children.length;
    });
  }

  older.addEventListener("click", readMore);
  readMore();
}

/**
 * The parameters that select objects. A Namespace counts as being in itself.
 * @param {{group: string, resource: string, namespace: string, name: string}} objects
 */
function scopeOf({ group, resource, namespace, name }) {
  return { group, resource, name, namespace: !group && `v1/${resource}` === NAMESPACES ? name : namespace };
}

/**
 * @param {Record<string, string>} scope
 * @param {number | undefined} below
 * @param {AbortSignal} signal
 * @returns {Promise<Page>}
 */
function readPage(scope, below, signal) {
  const query = Object.entries({ ...scope, below: String(below ?? "") }).filter(([, value]) => value);
  return json(`/history/changes?${new URLSearchParams(query)}`, signal);
}

/**
 * One line, which opens to the fields and the command. The changes of a single object are open from the start.
 * @param {Change} change
 * @param {{isAlone: boolean, hasNamespace: boolean, show: string}} view
 * @param {AbortSignal} signal
 */
function entry(change, { isAlone, hasNamespace, show }, signal) {
  const { action, authors, namespace, name } = change;
  const kind = kindOf(change.group, change.resource) ?? `${objectOf(change)?.apiVersion ?? "v1"}/${change.resource}`;
  const summary = h(
    "summary",
    {},
    h("strong", { class: TONES[action] ?? false }, action),
    h(
      "span",
      {},
      !isAlone && h("a", { href: href({ kind, namespace, name, tab: "History" }) }, nameOf(change)),
      !isAlone && hasNamespace && namespace && ` in ${namespace}`,
      authors.length > 0 && ` by ${authors.join(", ")}`,
    ),
    h("time", {}, `${dateTime(change.time)}, revision ${change.revision}`),
  );
  const element = h("details", { open: isAlone && "" }, summary);
  const fill = () => {
    const undo = h("div", { class: "undo bar" });
    element.append(undo, fields(change, show === "status"));
    advice(change, signal).then(
      (parts) => undo.append(...parts),
      (/** @type {unknown} */ error) => undo.append(failure(error)),
    );
  };
  element.addEventListener("toggle", fill, { once: true });
  return element;
}

/**
 * @param {Change} change
 * @param {boolean} hasStatus
 */
function fields({ before, after, error }, hasStatus) {
  if (error) return h("p", { class: "warn" }, error);
  const all = changesBetween(before, after, hasStatus);
  if (!all.length) return h("p", { class: "faint" }, "Only the order of a list or the managedFields changed.");
  const rows = all.slice(0, FIELDS_MAX).map((difference) => {
    const [old, now] = excerpts(difference);
    const both = [h("span", { class: "bad" }, old), h("span", { class: "good" }, now)];
    return [difference.path, ...(before && after ? both : [old || now])];
  });
  const titles = before && after ? ["Field", "Before", "After"] : ["Field", after ? "Value" : "Last value"];
  const rest = all.length > FIELDS_MAX && `and ${all.length - FIELDS_MAX} more fields`;
  return h("div", { class: "changes" }, table(titles, rows), rest);
}

/**
 * The command that undoes a change, or why there is none.
 * @param {Change} change
 * @param {AbortSignal} signal
 * @returns {Promise<(Node | string)[]>}
 */
async function advice(change, signal) {
  const isDeletion = change.action.startsWith("delet");
  if (!isDeletion && (change.action !== "changed" || isLaterStep(change))) return [];
  const maker = makerOf(change);
  if (typeof maker === "string") return [`Managed by ${maker}, so there is nothing to undo.`];
  if (maker) return [h("p", {}, "Managed by ", ownerLink(maker, change.namespace, "History"), ": undo it there.")];
  const first = await firstStep(change, signal);
  if (!first) return ["The start of this deletion was not found in the history."];
  const { flags } = await json("/context", signal);
  const [command, copy] = [undoCommand(first, flags), h("button", { type: "button" }, "Copy")];
  copy.addEventListener("click", () => {
    navigator.clipboard.writeText(command).then(
      () => (copy.textContent = "Copied"),
      () => (copy.textContent = "Not copied"),
    );
  });
  return [isDeletion ? "To restore it:" : "To go back to before this change:", h("code", {}, command), copy];
}

/**
 * The change itself, or the one with which its object's deletion began.
 * @param {Change} change
 * @param {AbortSignal} signal
 */
async function firstStep(change, signal) {
  if (!isLaterStep(change)) return change;
  /** @type {Moment | undefined} */
  let next = change;
  for (let pages = 0; next && pages < PAGES_MAX; pages++) {
    const page = await readPage(scopeOf(change), next.revision, signal);
    const found = page.items.find((older) => !isLaterStep(older));
    // Across a gap, that may be a change of a predecessor with the same name.
    if (found) return found.action === "deleting" && found.after?.metadata.uid === change.before?.metadata.uid && found;
    next = page.next;
  }
  return false;
}
