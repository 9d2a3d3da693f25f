// The page of one object: its pods and events, its YAML, its history, and a pod's logs.

import { follow, get } from "./api.js";
import { failure, h, href } from "./dom.js";
import { showHistory } from "./history.js";
import { EVENTS, NODES, PODS, USUAL, pathOf } from "./kinds.js";
import { liveTable } from "./list.js";
import { showLogs } from "./logs.js";

/**
 * @typedef {{kind: string, namespace: string, name: string}} Target
 * @typedef {{matchLabels?: Record<string, string>, matchExpressions?: {key: string, operator: string, values?: string[]}[]}} Selector
 * @typedef {{kind: string, metadata: import("./api.js").Metadata,
 *   spec?: {selector?: Selector, containers?: {name: string}[], initContainers?: {name: string}[]}}} ApiObject
 * @typedef {(main: HTMLElement, target: Target, object: ApiObject, signal: AbortSignal) => void} Tab
 */

/** @type {Map<string, Tab>} */
const TABS = new Map([
  ["Overview", showOverview],
  ["Logs", showLogs],
  ["YAML", showYaml],
  ["History", showHistory],
]);

/**
 * @param {HTMLElement} main
 * @param {Target} target
 * @param {string} tab
 * @param {AbortSignal} signal
 */
export async function showObject(main, target, tab, signal) {
  const { kind, namespace, name } = target;
  const titles = [...TABS.keys()].filter((title) => title !== "Logs" || kind === PODS);
  const links = titles.map((title) =>
    h("a", { href: href({ ...target, tab: title }), "aria-current": title === tab && "page" }, title),
  );
  const all = h(
    "a",
    { href: href({ kind, namespace }) },
    [USUAL.get(kind) ?? kind, namespace].filter(Boolean).join(" in "),
  );
  main.append(h("div", { class: "bar" }, h("h1", {}, all, " / ", name), h("div", { class: "tabs" }, ...links)));
  try {
    const response = await get(`${pathOf(kind, namespace, name)}?resourceVersion=0`, signal);
    TABS.get(tab)?.(main, target, /** @type {ApiObject} */ (await response.json()), signal);
  } catch (error) {
    main.append(failure(error));
  }
}

/** @type {Tab} */
function showOverview(main, { kind, namespace, name }, object, signal) {
  const [own] = liveTable({ kind, namespace, selectors: { fieldSelector: `metadata.name=${name}` } }, signal);
  own?.classList.remove("fill");
  main.append(h("div", {}, own));
  const labelSelector = selectorText(kind, object.spec?.selector);
  if (kind === NODES || labelSelector) {
    const selectors = { labelSelector, fieldSelector: kind === NODES ? `spec.nodeName=${name}` : "" };
    main.append(h("h2", {}, "Pods"), ...liveTable({ kind: PODS, namespace, selectors }, signal));
  }
  const fieldSelector = `involvedObject.kind=${object.kind},involvedObject.name=${name}`;
  main.append(h("h2", {}, "Events"), ...liveTable({ kind: EVENTS, namespace, selectors: { fieldSelector } }, signal));
}

/**
 * The selector of a workload's pods; empty if it has none.
 * @param {string} kind
 * @param {Selector | undefined} selector
 */
function selectorText(kind, selector) {
  const isPlain = ["v1/services", "v1/replicationcontrollers"].includes(kind);
  if (!isPlain && !/^(apps|batch|policy)\//.test(kind)) return "";
  const labels = Object.entries((isPlain ? selector : selector?.matchLabels) ?? {}).map(
    ([key, value]) => `${key}=${String(value)}`,
  );
  const expressions = (isPlain ? [] : (selector?.matchExpressions ?? [])).map(({ key, operator, values }) =>
    values?.length
      ? `${key} ${operator.toLowerCase()} (${values.join(",")})`
      : `${operator === "Exists" ? "" : "!"}${key}`,
  );
  return [...labels, ...expressions].join(",");
}

/** @type {Tab} */
function showYaml(main, { kind, namespace, name }, _, signal) {
  const [text, state, managed] = [h("pre"), h("p", { class: "bad" }), h("input", { type: "checkbox" })];
  main.append(
    h("label", {}, managed, " Show managedFields"),
    h("div", { class: "card fill", tabindex: 0 }, text),
    state,
  );
  let [yaml, wanted] = ["", 0];
  const draw = () =>
    (text.textContent = managed.checked ? yaml : yaml.replace(/^ {2}managedFields:\n( {2}[ -].*\n)*/m, ""));
  managed.addEventListener("change", draw);
  /** @param {number} version */
  async function load(version) {
    const response = await get(
      `${pathOf(kind, namespace, name)}?resourceVersion=${version}`,
      signal,
      "application/yaml",
    );
    const loaded = await response.text();
    // An older answer may come last.
    if (version === wanted) yaml = loaded;
    draw();
  }
  void follow(pathOf(kind, namespace), { fieldSelector: `metadata.name=${name}` }, signal, ({ rows, error }) => {
    const [row] = rows.values();
    state.textContent = error ? `Not current: ${error}` : row ? "" : "The object has been deleted.";
    if (!row || row.version === wanted) return;
    wanted = row.version;
    load(wanted).catch((/** @type {unknown} */ failed) => state.replaceChildren(failure(failed)));
  });
}
