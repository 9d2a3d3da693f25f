// Reads from the cluster, through the dashboard's server.

import { messageOf } from "./dom.js";

/**
 * @typedef {{name: string, namespace?: string, uid: string, resourceVersion: string, creationTimestamp?: string,
 *   managedFields?: import("./changes.js").Manager[]}} Metadata
 * @typedef {{name: string, priority: number}} Column
 * @typedef {{columnDefinitions?: Column[] | null, rows?: {cells: unknown[], object: {metadata: Metadata}}[] | null,
 *   metadata: {resourceVersion: string}}} Table
 * @typedef {{cells: unknown[], name: string, namespace: string, version: number, createdMs: number, receivedMs: number}} Row
 * @typedef {{columns: Column[], rows: Map<string, Row>, error: string, isLoaded: boolean}} Rows
 */

const TABLE = "application/json;as=Table;v=v1;g=meta.k8s.io";
const RETRY_MS = 1000;
/** No object is larger; a longer line ends its watch. */
const LINE_CHARS_MAX = 8 << 20;

/** Moves the secret out of the address, where bookmarks and screenshots would have it. */
export function takeSecret() {
  const given = new URLSearchParams(location.hash.slice(1)).get("secret");
  if (!given) return;
  // The storage is that of this port alone, and lets links open in new tabs.
  localStorage.setItem("secret", given);
  history.replaceState(null, "", "#");
}

export class ApiError extends Error {
  /**
   * @param {number} code
   * @param {string} message
   */
  constructor(code, message) {
    super(message);
    this.code = code;
  }
}

/**
 * @param {string} path
 * @param {AbortSignal} signal
 */
export async function get(path, signal, accept = "application/json") {
  const headers = { accept, "x-keelstone-secret": localStorage.getItem("secret") ?? "" };
  const response = await fetch(path, { headers, signal }).catch(() => {
    throw new Error("`keelstone dashboard` does not answer");
  });
  if (response.ok) return response;
  const text = await response.text();
  const message = text.startsWith("{") ? /** @type {{message?: string}} */ (JSON.parse(text)).message : text;
  throw new ApiError(response.status, message ?? text);
}

/**
 * The text of an answer, as it arrives.
 * @param {Response} response
 */
export async function* pieces(response) {
  const reader = response.body?.pipeThrough(new TextDecoderStream()).getReader();
  for (let read = await reader?.read(); read && !read.done; read = await reader?.read()) yield read.value;
}

/** @param {Response} response */
async function* lines(response) {
  let rest = "";
  for await (const piece of pieces(response)) {
    const all = (rest + piece).split("\n");
    rest = all.pop() ?? "";
    if (rest.length > LINE_CHARS_MAX) throw new Error("an event of the watch is too large");
    yield* all;
  }
}

/** @param {number} ms */
export function sleep(ms) {
  return new Promise((resolve) => setTimeout(resolve, ms));
}

/**
 * Lists the rows that `kubectl get` shows and follows them by a watch, through all failures, until `signal` ends it.
 * @param {string} path
 * @param {Record<string, string>} selectors
 * @param {AbortSignal} signal
 * @param {(rows: Rows) => void} changed
 */
export async function follow(path, selectors, signal, changed) {
  /** @type {Rows} */
  const state = { columns: [], rows: new Map(), error: "", isLoaded: false };
  const ask = (/** @type {Record<string, string>} */ query) =>
    get(`${path}?${new URLSearchParams({ ...selectors, ...query })}`, signal, TABLE);
  let version = "";
  while (!signal.aborted) {
    try {
      if (!version) {
        // From the cache, which needs no quorum.
        const table = /** @type {Table} */ (await (await ask({ resourceVersion: "0" })).json());
        state.rows.clear();
        version = take(state, table, "ADDED");
        state.isLoaded = true;
        changed(state);
      }
      const watch = await ask({ watch: "1", resourceVersion: version, allowWatchBookmarks: "true" });
      state.error = "";
      changed(state);
      for await (const line of lines(watch)) {
        const event = /** @type {{type: string, object: Table & {code: number, message: string}}} */ (JSON.parse(line));
        if (event.type === "ERROR") throw new ApiError(event.object.code, event.object.message);
        version = take(state, event.object, event.type);
        changed(state);
      }
    } catch (error) {
      const isTooOld = error instanceof ApiError && error.code === 410;
      if (isTooOld) version = "";
      else state.error = messageOf(error);
      if (!signal.aborted) changed(state);
    }
    await sleep(RETRY_MS);
  }
}

/**
 * Returns the table's resourceVersion.
 * @param {Rows} state
 * @param {Table} table
 * @param {string} type
 */
function take(state, table, type) {
  if (type === "BOOKMARK") return table.metadata.resourceVersion;
  if (table.columnDefinitions?.length) state.columns = table.columnDefinitions;
  for (const { cells, object } of table.rows ?? []) {
    const { name, namespace = "", resourceVersion, creationTimestamp = "" } = object.metadata;
    const row = {
      cells,
      name,
      namespace,
      version: Number(resourceVersion),
      createdMs: Date.parse(creationTimestamp),
      receivedMs: Date.now(),
    };
    if (type === "DELETED") state.rows.delete(`${namespace} ${name}`);
    else state.rows.set(`${namespace} ${name}`, row);
  }
  return table.metadata.resourceVersion;
}
