// The history of an object. A list at the revision just before a version has the version before it, until the store has
// compacted that revision.

import { ApiError, get } from "./api.js";
import { changesBetween } from "./changes.js";
import { failure, h } from "./dom.js";
import { pathOf } from "./kinds.js";

/** @typedef {import("./object.js").ApiObject} ApiObject */

const VERSIONS_PER_PAGE = 20;
const CHANGES_MAX = 100;
const VALUE_CHARS_MAX = 400;
const COMPACTED = "The store has compacted older revisions. A master's --history-retention keeps them for longer.";

/** @type {import("./object.js").Tab} */
export function showHistory(main, { kind, namespace, name }, newest, signal) {
  const [versions, older] = [h("div", { class: "stack" }), h("button", { type: "button" }, "Older versions")];
  main.append(versions, h("p", {}, older));
  let object = newest;

  async function readPage() {
    for (let count = 0; count < VERSIONS_PER_PAGE; count++) {
      const resourceVersion = String(BigInt(object.metadata.resourceVersion) - 1n);
      const query = new URLSearchParams({
        fieldSelector: `metadata.name=${name}`,
        resourceVersion,
        resourceVersionMatch: "Exact",
      });
      const list = /** @type {{items: ApiObject[]}} */ (
        await (await get(`${pathOf(kind, namespace)}?${query}`, signal)).json()
      );
      const before = list.items.find((item) => item.metadata.uid === object.metadata.uid);
      versions.append(before ? changed(before, object) : created(object));
      if (!before) return;
      object = before;
    }
    older.hidden = false;
  }

  function read() {
    older.hidden = true;
    readPage().catch((/** @type {unknown} */ error) => {
      const isCompacted = error instanceof ApiError && error.code === 410;
      versions.append(isCompacted ? h("p", { class: "faint" }, COMPACTED) : failure(error));
      older.hidden = isCompacted;
    });
  }

  older.addEventListener("click", read);
  read();
}

/** @param {ApiObject} object */
function created(object) {
  const { managedFields = [], creationTimestamp } = object.metadata;
  return card(object, "Created", managedFields, creationTimestamp);
}

/**
 * @param {ApiObject} before
 * @param {ApiObject} after
 */
function changed(before, after) {
  // Only a single object has these two, not an item of a list.
  const changes = changesBetween(before, after).filter(({ path }) => path !== "kind" && path !== "apiVersion");
  const managers = changes.flatMap((change) => change.managers);
  const rows = changes
    .slice(0, CHANGES_MAX)
    .map((change) =>
      h(
        "tr",
        {},
        h("td", {}, change.path),
        h("td", { class: "bad" }, shown(change.before)),
        h("td", { class: "good" }, shown(change.after)),
      ),
    );
  const element = card(
    after,
    "Changed",
    managers,
    managers
      .map(({ time }) => time ?? "")
      .sort()
      .pop(),
  );
  const head = h("tr", {}, ...["Field", "Before", "After"].map((title) => h("th", { scope: "col" }, title)));
  element.append(rows.length ? h("table", { class: "changes" }, head, ...rows) : "Only managedFields changed.");
  if (changes.length > CHANGES_MAX) element.append(`and ${changes.length - CHANGES_MAX} more fields`);
  return element;
}

/**
 * @param {ApiObject} object
 * @param {string} what
 * @param {import("./changes.js").Manager[]} managers
 * @param {string | undefined} time
 */
function card(object, what, managers, time) {
  const names = [...new Set(managers.map(({ manager }) => manager))].join(", ");
  const when = [time && new Date(time).toLocaleString(), `revision ${object.metadata.resourceVersion}`]
    .filter(Boolean)
    .join(", ");
  const title = h(
    "div",
    { class: "bar" },
    h("h2", {}, names ? `${what} by ${names}` : what),
    h("span", { class: "faint" }, when),
  );
  return h("section", { class: "card" }, title);
}

/** @param {unknown} value */
function shown(value) {
  const text = value === undefined ? "" : JSON.stringify(value);
  return text.length > VALUE_CHARS_MAX ? `${text.slice(0, VALUE_CHARS_MAX)} …` : text;
}
