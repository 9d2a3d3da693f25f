// Which fields differ between two versions of an object, and which field manager has changed each. Pure.

/**
 * @typedef {{manager: string, time?: string, operation: string, subresource?: string, fieldsV1?: Fields}} Manager
 * @typedef {{[key: string]: Fields}} Fields
 * @typedef {{metadata: {managedFields?: Manager[]}}} Version
 * @typedef {{field: string, item?: Record<string, unknown>}} Step A field's name, or the name of an item of a list.
 * @typedef {{path: string, before: unknown, after: unknown, managers: Manager[]}} Change
 */

/** Deeper values are compared as a whole. */
const DEPTH_MAX = 32;
/** These change with every write, or with every other. */
const BOOKKEEPING = ["metadata.managedFields", "metadata.resourceVersion", "metadata.generation"];
/** The fields by which the items of most lists are told apart. */
const ITEM_KEYS = ["name", "type", "uid", "ip", "port"];

/**
 * @param {Version} before
 * @param {Version} after
 * @returns {Change[]}
 */
export function changesBetween(before, after) {
  const [old, all] = [before.metadata.managedFields ?? [], after.metadata.managedFields ?? []];
  const writers = all.filter((manager) => !old.some((other) => isSame(manager, other)));
  const changes = [...differences(before, after, [])].map(({ steps, ...values }) => {
    // A write that repeats its manager's last one within a second leaves no trace in managedFields; a removed field has no owner.
    const owners = all.filter((manager) => owns(manager.fieldsV1, steps));
    const managers =
      [owners.filter((owner) => writers.includes(owner)), owners, writers].find((found) => found.length) ?? [];
    return {
      path: steps
        .map(({ field, item }) => (item ? `[${field}]` : `.${field}`))
        .join("")
        .slice(1),
      ...values,
      managers,
    };
  });
  return changes.filter(({ path }) => !BOOKKEEPING.some((field) => path.startsWith(field)));
}

/**
 * @param {unknown} before
 * @param {unknown} after
 * @param {Step[]} steps
 * @returns {Generator<{steps: Step[], before: unknown, after: unknown}>}
 */
function* differences(before, after, steps) {
  if (isSame(before, after)) return;
  const [old, all] = [children(before), children(after)];
  if (!old || !all || steps.length === DEPTH_MAX) return yield { steps, before, after };
  for (const field of new Set([...old.keys(), ...all.keys()])) {
    const item = /** @type {Record<string, unknown>} */ (all.get(field) ?? old.get(field));
    yield* differences(old.get(field), all.get(field), [...steps, Array.isArray(after) ? { field, item } : { field }]);
  }
}

/**
 * The fields of an object, or the items of a list by their names; nothing if the value has no named parts.
 * @param {unknown} value
 * @returns {Map<string, unknown> | undefined}
 */
function children(value) {
  if (typeof value !== "object" || value === null) return undefined;
  if (!Array.isArray(value)) return new Map(Object.entries(value));
  const items = /** @type {(Record<string, unknown> | null)[]} */ (value);
  const byKey = ITEM_KEYS.map(
    (key) => new Map(items.filter((item) => item?.[key] !== undefined).map((item) => [String(item?.[key]), item])),
  );
  return byKey.find((named) => named.size === items.length);
}

/**
 * @param {Fields | undefined} fields
 * @param {Step[]} steps
 * @returns {boolean}
 */
function owns(fields, [step, ...rest]) {
  if (!fields || !step) return Boolean(fields);
  const { field, item } = step;
  const isItem = (/** @type {string} */ key) =>
    key.startsWith("k:") &&
    Object.entries(/** @type {object} */ (JSON.parse(key.slice(2)))).every(([name, value]) => item?.[name] === value);
  const key = item ? Object.keys(fields).find(isItem) : `f:${field}`;
  const below = key === undefined ? undefined : fields[key];
  // A field without parts is owned as a whole.
  return below !== undefined && (Object.keys(below).length === 0 || owns(below, rest));
}

/**
 * @param {unknown} a
 * @param {unknown} b
 */
function isSame(a, b) {
  return JSON.stringify(a) === JSON.stringify(b);
}
