// How to undo a change, by the rules of `keelstone undo`. Pure.

/** @typedef {import("./history.js").Change} Change */

/**
 * The newer of the two versions that exists. Neither does if the change is unreadable.
 * @param {Change} change
 */
export function objectOf({ before, after }) {
  return after ?? before;
}

/**
 * As kubectl names it: `deployment.apps/web`.
 * @param {Change} change
 */
export function nameOf(change) {
  const { group, resource, name } = change;
  return `${objectOf(change)?.kind.toLowerCase() ?? resource}${group && `.${group}`}/${name}`;
}

/**
 * What creates the object again, so that it is not undone itself: its controller, or the cluster.
 * @param {Change} change
 */
export function makerOf(change) {
  const { ownerReferences = [], labels = {} } = objectOf(change)?.metadata ?? {};
  const controller = ownerReferences.find((owner) => owner.controller);
  const resource = change.group ? "" : change.resource;
  // A controller cannot create their data again. The claim of an ephemeral volume ends with its pod.
  if (["secrets", "persistentvolumeclaims"].includes(resource) && controller?.kind !== "Pod") return undefined;
  const isRootCa = resource === "configmaps" && change.name === "kube-root-ca.crt";
  return controller ?? (isRootCa || labels["endpoints.kubernetes.io/managed-by"] ? "the cluster" : undefined);
}

/**
 * Whether the object was being deleted already. Only the first step of a deletion can be undone.
 * @param {Change} change
 */
export function isLaterStep({ before }) {
  return Boolean(before?.metadata.deletionTimestamp);
}

/**
 * @param {Change} change
 * @param {string[]} flags
 */
export function undoCommand(change, flags) {
  const place = change.namespace ? ["-n", change.namespace] : [];
  const words = ["keelstone", "undo", nameOf(change), ...place, "--to", String(change.revision - 1), ...flags];
  return words.map((word) => (/^[\w./:=,-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`)).join(" ");
}
