// Which fields differ between two versions of an object. Pure.

/** @typedef {{path: string, before: unknown, after: unknown}} Difference */

/** Deeper values are compared as a whole. */
const DEPTH_MAX = 32;
const VALUE_CHARS_MAX = 400;
/** A value that is cut starts this far before its first difference. */
const CONTEXT_CHARS = 40;
/** These say nothing new, or change with every write. */
const BOOKKEEPING = /^\.(kind|apiVersion|metadata\.(name|namespace|managedFields|resourceVersion|generation))$/;
/** The fields by which the items of most lists are told apart. */
const ITEM_KEYS = ["name", "type", "uid", "ip", "port"];

/**
 * Null stands for no object.
 * @param {object | null} before
 * @param {object | null} after
 * @param {boolean} hasStatus
 * @returns {Difference[]}
 */
export function changesBetween(before, after, hasStatus) {
  /** @type {(before: unknown, after: unknown, path: string, depth: number) => Difference[]} */
  const compare = (before, after, path, depth) => {
    if (BOOKKEEPING.test(path) || (path === ".status" && !hasStatus)) return [];
    if (JSON.stringify(before) === JSON.stringify(after)) return [];
    const [old, all] = [children(before), children(after)];
    if (!old || !all || old.size + all.size === 0 || depth === DEPTH_MAX)
      return [{ path: path.slice(1), before, after }];
    const step = (/** @type {string} */ key) => (Array.isArray(after ?? before) ? `[${key}]` : `.${key}`);
    const keys = [...new Set([...old.keys(), ...all.keys()])];
    return keys.flatMap((key) => compare(old.get(key), all.get(key), path + step(key), depth + 1));
  };
  return compare(before ?? undefined, after ?? undefined, "", 0);
}

/**
 * The two values as texts of a bounded length that still show where they differ.
 * @param {Difference} difference
 */
export function excerpts({ before, after }) {
  const [old = "", now = ""] = [before, after].map((value) =>
    typeof value === "string" && value.includes("\n") ? value : JSON.stringify(value),
  );
  let same = 0;
  while (same < old.length && old[same] === now[same]) same++;
  const start = Math.max(old.length, now.length) > VALUE_CHARS_MAX ? Math.max(0, same - CONTEXT_CHARS) : 0;
  const end = start + VALUE_CHARS_MAX;
  return [old, now].map((text) => `${start ? "… " : ""}${text.slice(start, end)}${text.length > end ? " …" : ""}`);
}

/**
 * The fields of an object, or the items of a list by their names; nothing if the value has no named parts.
 * @param {unknown} value
 * @returns {Map<string, unknown> | undefined}
 */
function children(value = {}) {
  if (typeof value !== "object" || value === null) return undefined;
  if (!Array.isArray(value)) return new Map(Object.entries(value));
  const items = /** @type {(Record<string, unknown> | null)[]} */ (value);
  const byKey = ITEM_KEYS.map(
    (key) => new Map(items.filter((item) => item?.[key] !== undefined).map((item) => [String(item?.[key]), item])),
  );
  return byKey.find((named) => named.size === items.length);
}
