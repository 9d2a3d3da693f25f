// Makes elements, and words for figures. Every string becomes a text node, so nothing from the cluster is ever markup.

/** @typedef {Node | string | false | null | undefined} Child */
/** @typedef {Record<string, string | number | false>} Attributes An attribute that is `false` is left out. */

/** A longer cell may take several lines. */
const UNBROKEN_CHARS_MAX = 20;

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
 * Replaces only the nodes that differ, so that a selection, a click or the focus in the others stays.
 * @param {Node} parent
 * @param {Child[]} children
 */
export function update(parent, children) {
  const wanted = children.filter((child) => child instanceof Node);
  wanted.forEach((child, at) => {
    const old = parent.childNodes[at];
    if (!old) parent.appendChild(child);
    else if (old.isEqualNode(child)) return;
    else if (old.cloneNode().isEqualNode(child.cloneNode())) update(old, [...child.childNodes]);
    else old.replaceWith(child);
  });
  while (parent.childNodes.length > wanted.length) parent.lastChild?.remove();
}

/**
 * Each cell knows its column, because a narrow window shows a row as a paragraph.
 * @param {string[]} titles
 * @param {Child[][]} rows
 */
export function table(titles, rows) {
  /** @type {(content: Child, title: string) => Element} */
  const cell = (content, title) => {
    const element = h("td", { "data-column": title }, content);
    element.classList.toggle("long", element.textContent.length > UNBROKEN_CHARS_MAX);
    return element;
  };
  const head = h("tr", {}, ...titles.map((title) => h("th", { scope: "col" }, title)));
  const body = rows.map((row) => h("tr", {}, ...titles.map((title, at) => cell(row[at], title))));
  return h("table", {}, h("thead", {}, head), h("tbody", {}, ...body));
}

/**
 * @param {string} label
 * @param {[string, string][]} options The values, each with its title.
 * @param {string} chosen
 * @param {(value: string) => void} changed
 */
export function choice(label, options, chosen, changed) {
  const all = options.map(([value, title]) => h("option", { value, selected: value === chosen && "" }, title));
  const element = h("select", { "aria-label": label }, ...all);
  element.addEventListener("change", () => changed(element.value));
  return element;
}

/**
 * Calls `draw` now and then repeatedly, until `signal` ends it.
 * @param {number} ms
 * @param {AbortSignal} signal
 * @param {() => void} draw
 */
export function every(ms, signal, draw) {
  if (signal.aborted) return;
  draw();
  setTimeout(() => every(ms, signal, draw), ms);
}

/** @param {unknown} error */
export function messageOf(error) {
  return error instanceof Error ? error.message : String(error);
}

/** @param {unknown} error */
export function failure(error) {
  return h("p", { class: "note bad", role: "alert" }, messageOf(error));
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

/** @param {string} time RFC 3339 */
export function dateTime(time) {
  return new Date(time).toLocaleString(undefined, { dateStyle: "medium", timeStyle: "medium", hourCycle: "h23" });
}
