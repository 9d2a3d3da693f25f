// The address of a page. Its parameter `in` is the chosen namespace, which every link keeps.

export const ALL_NAMESPACES = "*";

/** The namespace until another is chosen. */
export const defaults = { namespace: "" };

function parameters() {
  return new URLSearchParams(location.hash.slice(1));
}

/** @param {string} name */
export function parameter(name) {
  return parameters().get(name) ?? "";
}

/** Empty for all namespaces. */
export function chosenNamespace() {
  const chosen = parameter("in") || defaults.namespace;
  return chosen === ALL_NAMESPACES ? "" : chosen;
}

/**
 * A link within the dashboard.
 * @param {Record<string, string>} wanted
 */
export function href(wanted) {
  const all = Object.entries({ in: parameter("in"), ...wanted });
  return `#${new URLSearchParams(all.filter(([, value]) => value)).toString()}`;
}

/**
 * Shows the same page with other parameters.
 * @param {Record<string, string>} changes
 */
export function change(changes) {
  location.hash = href({ ...Object.fromEntries(parameters()), ...changes });
}
