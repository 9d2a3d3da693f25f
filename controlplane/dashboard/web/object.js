// The page of one object, with its tabs. An object that has been deleted still has its history.

import { href } from "./address.js";
import { ApiError, json } from "./api.js";
import { failure, h } from "./dom.js";
import { showHistory } from "./history.js";
import { PODS, pathOf, titleOf } from "./kinds.js";
import { showLogs } from "./logs.js";
import { showOverview } from "./overview.js";
import { showYaml } from "./yaml.js";

/**
 * @typedef {{kind: string, namespace: string, name: string}} Target
 * @typedef {{type: string, status: string, reason?: string, message?: string, lastTransitionTime?: string}} Condition
 * @typedef {import("./pod.js").Container[]} Containers
 * @typedef {import("./pod.js").ContainerStatus[]} Statuses
 * @typedef {{apiVersion: string, kind: string, metadata: import("./api.js").Metadata,
 *   spec?: {selector?: import("./overview.js").Selector, containers?: Containers, initContainers?: Containers,
 *     nodeName?: string, schedulerName?: string},
 *   status?: {phase?: string, reason?: string, message?: string, conditions?: Condition[],
 *     containerStatuses?: Statuses, initContainerStatuses?: Statuses}}} ApiObject
 * @typedef {(main: HTMLElement, target: Target, object: ApiObject, signal: AbortSignal) => void} Tab
 */

/** @type {Map<string, Tab>} The tabs that show today's object. */
const TABS = new Map([
  ["Overview", showOverview],
  ["Logs", showLogs],
  ["YAML", showYaml],
]);

/**
 * @param {HTMLElement} main
 * @param {Target} target
 * @param {string} tab
 * @param {AbortSignal} signal
 */
export async function showObject(main, target, tab, signal) {
  const { kind, namespace, name } = target;
  const titles = [...TABS.keys(), "History"].filter((title) => title !== "Logs" || kind === PODS);
  const links = titles.map((title) =>
    h("a", { href: href({ ...target, tab: title }), "aria-current": title === tab && "page" }, title),
  );
  const all = h(
    "a",
    { href: href(namespace ? { kind, in: namespace } : { kind }) },
    [titleOf(kind), namespace].filter(Boolean).join(" in "),
  );
  main.append(h("div", { class: "bar" }, h("h1", {}, all, " / ", name), h("div", { class: "tabs" }, ...links)));
  if (tab === "History") return showHistory(main, target, signal);
  try {
    TABS.get(tab)?.(main, target, await json(`${pathOf(kind, namespace, name)}?resourceVersion=0`, signal), signal);
  } catch (error) {
    if (!(error instanceof ApiError && error.code === 404)) return main.append(failure(error));
    main.append(h("p", { class: "note warn" }, "The object does not exist. This is its history."));
    showHistory(main, target, signal);
  }
}
