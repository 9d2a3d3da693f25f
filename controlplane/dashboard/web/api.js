// Reads from the cluster, through the dashboard's server.

import { messageOf } from "./dom.js";

/**
 * @typedef {{apiVersion: string, kind: string, name: string, controller?: boolean}} Owner
 * @typedef {{name: string, namespace?: string, uid: string, resourceVersion: string, creationTimestamp?: string,
 *   deletionTimestamp?: string, finalizers?: string[], labels?: Record<string, string>, ownerReferences?: Owner[]}} Metadata
 * @typedef {import("./object.js").ApiObject} ApiObject
 * @typedef {{name: string, priority: number}} Column
 * @typedef {{columnDefinitions?: Column[] | null, rows?: {cells: unknown[], object: ApiObject}[] | null,
 *   metadata: {resourceVersion: string}}} Table
 * @typedef {{cells: Record<string, string>, name: string, namespace: string, version: number, createdMs: number,
 *   deletionMs: number, receivedMs: number, object?: ApiObject}} Row It has its object only with the parameter `includeObject=Object`.
 * @typedef {{columns: Column[], rows: Map<string, Row>, version: string, error: string, isLoaded: boolean}} Rows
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

/** @param {Parameters<typeof get>} request */
export async function json(...request) {
  return (await get(...request)).json();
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

/** @returns {Rows} */
function noRows() {
  return { columns: [], rows: new Map(), version: "", error: "", isLoaded: false };
}

/**
 * The rows that `kubectl get` shows. They come from the cache, which needs no quorum.
 * @param {string} path
 * @param {Record<string, string>} selectors
 * @param {AbortSignal} signal
 */
export async function list(path, selectors, signal) {
  const state = { ...noRows(), isLoaded: true };
  const query = new URLSearchParams({ ...selectors, resourceVersion: "0" });
  take(state, await json(`${path}?${query}`, signal, TABLE), "ADDED");
  return state;
}

/**
 * Lists the rows and follows them by a watch, through all failures, until `signal` ends it.
 * @param {string} path
 * @param {Record<string, string>} selectors
 * @param {AbortSignal} signal
 * @param {(rows: Rows) => void} changed
 */
export async function follow(path, selectors, signal, changed) {
  let state = noRows();
  while (!signal.aborted) {
    try {
      if (!state.version) {
        state = await list(path, selectors, signal);
        changed(state);
      }
      const query = { ...selectors, watch: "1", resourceVersion: state.version, allowWatchBookmarks: "true" };
      const watch = await get(`${path}?${new URLSearchParams(query)}`, signal, TABLE);
      state.error = "";
      changed(state);
      for await (const line of lines(watch)) {
        const event = /** @type {{type: string, object: Table & {code: number, message: string}}} */ (JSON.parse(line));
        if (event.type === "ERROR") throw new ApiError(event.object.code, event.object.message);
        take(state, event.object, event.type);
        changed(state);
      }
    } catch (error) {
      const isTooOld = error instanceof ApiError && error.code === 410;
      if (isTooOld) state.version = "";
      else state.error = messageOf(error);
      if (!signal.aborted) changed(state);
    }
    await sleep(RETRY_MS);
  }
}

/**
 * @param {Rows} state
 * @param {Table} table
 * @param {string} type
 */
function take(state, table, type) {
  state.version = table.metadata.resourceVersion;
  if (type === "BOOKMARK") return;
  if (table.columnDefinitions?.length) state.columns = table.columnDefinitions;
  for (const { cells, object } of table.rows ?? []) {
    const { name, namespace = "", resourceVersion, creationTimestamp = "", deletionTimestamp = "" } = object.metadata;
    const row = {
      cells: Object.fromEntries(state.columns.map((column, at) => [column.name, String(cells[at] ?? "")])),
      name,
      namespace,
      version: Number(resourceVersion),
      createdMs: Date.parse(creationTimestamp),
      deletionMs: Date.parse(deletionTimestamp),
      receivedMs: Date.now(),
      object: object.kind === "PartialObjectMetadata" ? undefined : object,
    };
    if (type === "DELETED") state.rows.delete(`${namespace} ${name}`);
    else state.rows.set(`${namespace} ${name}`, row);
  }
}
