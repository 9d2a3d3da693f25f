// The choice of a namespace, in the header.

import { ALL_NAMESPACES, change, chosenNamespace, defaults, parameter } from "./address.js";
import { ApiError, list } from "./api.js";
import { choice, h } from "./dom.js";
import { NAMESPACES, pathOf } from "./kinds.js";

/** @type {string[]} */
let names = [];
let mayList = true;

/**
 * A user who may not list the namespaces starts in `default` unless the kubeconfig names another, as with kubectl.
 * @param {AbortSignal} signal
 */
export async function readNamespaces(signal) {
  if (!mayList) return;
  try {
    names = [...(await list(pathOf(NAMESPACES), {}, signal)).rows.values()].map(({ name }) => name).sort();
  } catch (error) {
    mayList = !(error instanceof ApiError && error.code === 403);
    if (!mayList) defaults.namespace ||= "default";
  }
}

/** A list to choose from, or a text field if there is no list. */
export function namespaceChoice() {
  const chosen = chosenNamespace();
  if (names.length) {
    // The chosen one may have been deleted, and still has a history.
    const all = [...new Set([ALL_NAMESPACES, ...names, chosen || ALL_NAMESPACES])];
    const title = (/** @type {string} */ name) => (name === ALL_NAMESPACES ? "All namespaces" : name);
    return choice(
      "Namespace",
      all.map((name) => [name, title(name)]),
      chosen || ALL_NAMESPACES,
      choose,
    );
  }
  const field = h("input", { value: chosen, placeholder: "All namespaces", "aria-label": "Namespace", size: 14 });
  field.addEventListener("change", () => choose(field.value.trim() || ALL_NAMESPACES));
  return field;
}

/**
 * The page of an object gives way to the list of its kind.
 * @param {string} namespace
 */
function choose(namespace) {
  change({ in: namespace, ...(parameter("name") && { namespace: "", name: "", tab: "" }) });
}
