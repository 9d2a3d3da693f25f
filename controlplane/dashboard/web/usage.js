// The CPU and memory that pods and nodes use, as `kubectl top` shows them.

import { json, sleep } from "./api.js";
import { quantity } from "./cells.js";
import { NODES, PODS, pathOf } from "./kinds.js";

/**
 * @typedef {{usage: {cpu: string, memory: string}}} Measured
 * @typedef {Measured & {metadata: import("./api.js").Metadata, containers?: Measured[]}} Metrics
 */

const POLL_MS = 15_000;

/**
 * Returns the cells by the keys of their rows, and keeps them current. There are none while the metrics cannot be read.
 * @param {import("./object.js").Target} target
 * @param {string} labelSelector
 * @param {AbortSignal} signal
 */
export function followUsage({ kind, namespace, name }, labelSelector, signal) {
  /** @type {Map<string, Record<string, string>>} */
  const usage = new Map();
  const path = pathOf(kind.replace("v1", "metrics.k8s.io/v1beta1"), namespace, name);
  async function poll() {
    for (; !signal.aborted; await sleep(POLL_MS)) {
      const answer = await json(`${path}?${new URLSearchParams({ labelSelector })}`, signal).catch(() => ({
        items: [],
      }));
      usage.clear();
      for (const metrics of /** @type {Metrics[]} */ (answer.items ?? [answer])) {
        const sum = (/** @type {"cpu" | "memory"} */ resource) =>
          (metrics.containers ?? [metrics]).reduce((sum, { usage }) => sum + quantity(usage[resource]), 0);
        const cells = { CPU: `${Math.round(sum("cpu") * 1000)}m`, Memory: `${Math.round(sum("memory") / 2 ** 20)}Mi` };
        usage.set(`${metrics.metadata.namespace ?? ""} ${metrics.metadata.name}`, cells);
      }
    }
  }
  if (kind === PODS || kind === NODES) void poll();
  return usage;
}
