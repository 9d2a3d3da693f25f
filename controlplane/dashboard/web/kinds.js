// Kinds of objects. A kind is named by its API version and plural, as in `apps/v1/deployments`.

import { get } from "./api.js";
import { failure, h, href } from "./dom.js";

export const PODS = "v1/pods";
export const NODES = "v1/nodes";
export const EVENTS = "v1/events";

/** The kinds that have a place in the navigation, with their titles. */
export const USUAL = new Map([
  [NODES, "Nodes"],
  ["apps/v1/deployments", "Deployments"],
  ["apps/v1/statefulsets", "StatefulSets"],
  ["apps/v1/daemonsets", "DaemonSets"],
  ["batch/v1/jobs", "Jobs"],
  ["batch/v1/cronjobs", "CronJobs"],
  [PODS, "Pods"],
  ["v1/services", "Services"],
  [EVENTS, "Events"],
]);

const DISCOVERY = "application/json;as=APIGroupDiscoveryList;v=v2;g=apidiscovery.k8s.io";

/**
 * The path of a collection, or with `name` of one object.
 * @param {string} kind
 */
export function pathOf(kind, namespace = "", name = "") {
  const parts = kind.split("/");
  const plural = parts.pop() ?? "";
  const all = [
    parts.length > 1 ? "apis" : "api",
    ...parts,
    ...(namespace ? ["namespaces", namespace] : []),
    plural,
    ...(name ? [name] : []),
  ];
  return `/${all.map(encodeURIComponent).join("/")}`;
}

/**
 * The page of all kinds that can be watched, custom ones too.
 * @param {HTMLElement} main
 * @param {AbortSignal} signal
 */
export async function showKinds(main, signal) {
  /** @typedef {{items: {metadata: {name?: string}, versions: {version: string, resources?: {resource: string, verbs: string[]}[]}[]}[]}} Groups */
  main.append(h("h1", {}, "All kinds"));
  try {
    const lists = await Promise.all(
      ["/api", "/apis"].map(async (path) => /** @type {Groups} */ (await (await get(path, signal, DISCOVERY)).json())),
    );
    for (const {
      metadata,
      versions: [preferred],
    } of lists.flatMap((list) => list.items)) {
      const apiVersion = [metadata.name, preferred?.version].filter(Boolean).join("/");
      const plurals = (preferred?.resources ?? [])
        .filter(({ verbs }) => verbs.includes("watch"))
        .map(({ resource }) => resource);
      const links = plurals.map((plural) => h("a", { href: href({ kind: `${apiVersion}/${plural}` }) }, plural));
      if (links.length)
        main.append(h("section", { class: "card" }, h("h2", {}, apiVersion), h("div", { class: "bar" }, ...links)));
    }
  } catch (error) {
    main.append(failure(error));
  }
}
