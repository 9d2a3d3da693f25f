// The workloads and nodes that are in trouble, for the first page.

import { href } from "./address.js";
import { ApiError, follow, list, sleep } from "./api.js";
import { textOf, toneOf } from "./cells.js";
import { every, h, messageOf, table, update } from "./dom.js";
import { NODES, PODS, pathOf, titleOf } from "./kinds.js";

/** A browser has only six connections, so only the pods are watched. */
const POLLED = [NODES, "apps/v1/deployments", "apps/v1/statefulsets", "apps/v1/daemonsets", "batch/v1/jobs"];
const [POLL_MS, DRAW_MS] = [5000, 500];
/** For each kind. Its own page has the others. */
export const ROWS_MAX = 5;

/**
 * @param {HTMLElement} main
 * @param {string} namespace
 * @param {AbortSignal} signal
 */
export function showTrouble(main, namespace, signal) {
  const [summary, body] = [h("span", { class: "faint" }), h("div", { class: "stack" })];
  main.append(h("div", { class: "bar" }, h("h1", {}, `Workloads in ${namespace || "all namespaces"}`), summary), body);
  /** @type {Map<string, Pick<import("./api.js").Rows, "rows" | "error">>} */
  const known = new Map();

  function draw() {
    const kinds = [...POLLED, PODS];
    const rows = kinds.flatMap((kind) => lines(kind, [...(known.get(kind)?.rows.values() ?? [])], !namespace));
    const error = kinds.map((kind) => known.get(kind)?.error).find(Boolean);
    const pods = known.get(PODS)?.rows.size ?? 0;
    const verdict = known.size < kinds.length ? "Loading …" : rows.length || error ? "" : "Nothing is in trouble.";
    summary.textContent = `${pods ? `${pods} ${pods === 1 ? "pod" : "pods"}. ` : ""}${verdict}`;
    update(body, [
      rows.length > 0 && h("div", { class: "card list" }, table(["In trouble", "Status", "Ready", "Restarts"], rows)),
      error && h("p", { class: "faint" }, `Not current: ${error}`),
    ]);
  }

  async function poll() {
    for (const allowed = new Set(POLLED); !signal.aborted; await sleep(POLL_MS)) {
      for (const kind of allowed) {
        try {
          known.set(kind, await list(pathOf(kind, kind === NODES ? "" : namespace), {}, signal));
        } catch (error) {
          const isForbidden = error instanceof ApiError && error.code === 403;
          if (isForbidden) allowed.delete(kind);
          known.set(kind, { rows: known.get(kind)?.rows ?? new Map(), error: isForbidden ? "" : messageOf(error) });
        }
      }
    }
  }

  void follow(pathOf(PODS, namespace), {}, signal, (pods) => known.set(PODS, pods));
  void poll();
  every(DRAW_MS, signal, draw);
}

/**
 * The worst first.
 * @param {string} kind
 * @param {import("./api.js").Row[]} rows
 * @param {boolean} hasNamespace
 */
function lines(kind, rows, hasNamespace) {
  // A pod that is being deleted is in trouble only after its grace period.
  const tones = Map.groupBy(rows, ({ cells, deletionMs }) => (deletionMs > Date.now() ? "" : toneOf(cells)));
  const troubled = [...(tones.get("bad") ?? []), ...(tones.get("warn") ?? [])];
  const shown = troubled.slice(0, ROWS_MAX).map((row) => {
    const { namespace, name, cells } = row;
    const link = h("a", { href: href({ kind, namespace, name }) }, `${titleOf(kind).slice(0, -1)} ${name}`);
    return [
      h("span", {}, link, hasNamespace && namespace && ` in ${namespace}`),
      h("span", { class: toneOf(cells) }, !cells.Status || cells.Status === "Running" ? "Not ready" : cells.Status),
      cells.Desired ? `${cells.Ready}/${cells.Desired}` : cells.Ready,
      textOf(row, "Restarts", Date.now()),
    ];
  });
  const rest = troubled.length - ROWS_MAX;
  return rest > 0 ? [...shown, [h("a", { href: href({ kind }) }, `${titleOf(kind)}: ${rest} more`)]] : shown;
}
