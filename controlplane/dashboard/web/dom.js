// Makes elements, and words for figures. Every string becomes a text node, so nothing from the cluster is ever markup.

/** @typedef {Node | string | false | null | undefined} Child */
/** @typedef {Record<string, string | number | false>} Attributes An attribute that is `false` is left out. */

/**
 * @template {Element} E
 * @param {E} element
 * @param {Attributes} attributes
 * @param {Child[]} children
 */
function fill(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes))
    if (value !== false) element.setAttribute(name, String(value));
  for (const child of children) if (child) element.append(child);
  return element;
}

/**
 * @template {keyof HTMLElementTagNameMap} T
 * @param {T} tag
 * @param {Attributes} attributes
 * @param {Child[]} children
 */
export function h(tag, attributes = {}, ...children) {
  return fill(document.createElement(tag), attributes, children);
}

/**
 * @param {string} tag
 * @param {Attributes} attributes
 * @param {Child[]} children
 */
export function svg(tag, attributes, ...children) {
  return fill(document.createElementNS("http://www.w3.org/2000/svg", tag), attributes, children);
}

/**
 * Replaces the children only if they differ, so that a selection or the focus in them stays.
 * @param {Element} parent
 * @param {Element[]} children
 */
export function update(parent, children) {
  const isSame =
    children.length === parent.children.length &&
    children.every((child, at) => child.isEqualNode(parent.children[at] ?? null));
  if (!isSame) parent.replaceChildren(...children);
}

/** @param {unknown} error */
export function messageOf(error) {
  return error instanceof Error ? error.message : String(error);
}

/** @param {unknown} error */
export function failure(error) {
  return h("p", { class: "note bad", role: "alert" }, messageOf(error));
}

/**
 * A link within the dashboard.
 * @param {Record<string, string>} parameters
 */
export function href(parameters) {
  return `#${new URLSearchParams(Object.entries(parameters).filter(([, value]) => value)).toString()}`;
}

/** @param {number} seconds */
export function period(seconds) {
  /** @type {[string, number][]} */
  const units = [
    ["d", 86400],
    ["h", 3600],
    ["m", 60],
  ];
  const [unit, size] = units.find(([, size]) => seconds >= 2 * size) ?? ["s", 1];
  return `${Math.max(0, Math.floor(seconds / size))}${unit}`;
}

/** @param {number} count */
export function bytes(count) {
  return count < 2 ** 30 ? `${Math.ceil(count / 2 ** 20)} MiB` : `${(count / 2 ** 30).toFixed(1)} GiB`;
}

/** @param {number} unixMs */
export function clock(unixMs) {
  return new Date(unixMs).toLocaleTimeString(undefined, { hourCycle: "h23" });
}
