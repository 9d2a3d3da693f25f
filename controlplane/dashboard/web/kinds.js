// Kinds of objects. A kind is named by its API version and plural, as in `apps/v1/deployments`.

import { href } from "./address.js";
import { json } from "./api.js";
import { failure, h } from "./dom.js";

/**
 * @typedef {{resource: string, scope: string, verbs: string[], responseKind?: {kind: string}}} Resource
 * @typedef {{metadata: {name?: string}, versions: {version: string, resources?: Resource[]}[]}} Group
 */

export const PODS = "v1/pods";
export const NODES = "v1/nodes";
export const EVENTS = "v1/events";
export const NAMESPACES = "v1/namespaces";
export const SECRETS = "v1/secrets";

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

/** @type {Map<string, Resource>} The kinds that can be watched, custom ones too, each in its preferred version. */
let served = new Map();

/** @param {AbortSignal} signal */
export async function discover(signal) {
  const lists = await Promise.all(["/api", "/apis"].map((path) => json(path, signal, DISCOVERY)));
  served = new Map();
  for (const { metadata, versions } of /** @type {Group[]} */ (lists.flatMap((list) => list.items))) {
    for (const { version, resources = [] } of versions) {
      for (const one of resources.filter(({ verbs }) => verbs.includes("watch")))
        if (!kindOf(metadata.name ?? "", one.resource))
          served.set([metadata.name, version, one.resource].filter(Boolean).join("/"), one);
    }
  }
}

/** @param {string} kind */
export function titleOf(kind) {
  return USUAL.get(kind) ?? kind;
}

/** @param {string} kind */
export function groupOf(kind) {
  return kind.split("/").at(-3) ?? "";
}

/** @param {string} kind */
export function isNamespaced(kind) {
  return kind !== NODES && served.get(kind)?.scope !== "Cluster";
}

/**
 * @param {string} group
 * @param {string} name as `deployments` or as `Deployment`
 */
export function kindOf(group, name) {
  for (const [kind, { resource, responseKind }] of served)
    if ((resource === name || responseKind?.kind === name) && groupOf(kind) === group) return kind;
  return undefined;
}

/**
 * @param {import("./api.js").Owner} owner
 * @param {string} namespace that of the object which it owns
 * @param {string} tab
 */
export function ownerLink(owner, namespace, tab) {
  const [kind, name] = [kindOf(owner.apiVersion.split("/").at(-2) ?? "", owner.kind), owner.name];
  const text = `${owner.kind} ${name}`;
  return kind
    ? h("a", { href: href({ kind, namespace: isNamespaced(kind) ? namespace : "", name, tab }) }, text)
    : text;
}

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
 * The page of all kinds.
 * @param {HTMLElement} main
 * @param {AbortSignal} signal
 */
export async function showKinds(main, signal) {
  main.append(h("h1", {}, "All kinds"));
  await discover(signal).catch((/** @type {unknown} */ error) => main.append(failure(error)));
  for (const [apiVersion, kinds] of Map.groupBy(served, ([kind]) => kind.slice(0, kind.lastIndexOf("/")))) {
    const links = kinds.map(([kind, { resource }]) => h("a", { href: href({ kind }) }, resource));
    main.append(h("section", { class: "card" }, h("h2", {}, apiVersion), h("div", { class: "bar" }, ...links)));
  }
}
