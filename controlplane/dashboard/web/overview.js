// The first tab of an object: what is wrong with it, its facts, containers and conditions, its pods and its events.

import { href } from "./address.js";
import { follow } from "./api.js";
import { textOf, toneOf } from "./cells.js";
import { every, h, period, table, update } from "./dom.js";
import { EVENTS, NODES, PODS, ownerLink, pathOf } from "./kinds.js";
import { liveTable } from "./list.js";
import { containersOf, explain, stateText } from "./pod.js";
import { followUsage } from "./usage.js";

/**
 * @typedef {import("./object.js").ApiObject} ApiObject
 * @typedef {import("./object.js").Target} Target
 * @typedef {{matchLabels?: Record<string, string>, matchExpressions?: {key: string, operator: string, values?: string[]}[]}} Selector
 */

const AGE_MS = 1000;

/** @type {import("./object.js").Tab} */
export function showOverview(main, target, first, signal) {
  const { kind, namespace, name } = target;
  const top = h("div", { class: "stack" });
  /** @type {import("./api.js").Rows | undefined} */
  let state;
  let object = first;

  function draw() {
    const [row] = state?.rows.values() ?? [];
    object = row?.object ?? object;
    const isDeleted = state?.isLoaded && !row;
    const history = h("a", { href: href({ ...target, tab: "History" }) }, "See its history.");
    update(top, [
      state?.error && h("p", { class: "note warn" }, `Not current: ${state.error}`),
      isDeleted && h("p", { class: "note warn" }, "The object has been deleted. ", history),
      ...(kind === PODS && !isDeleted ? explain(object, Date.now()).map((one) => note(one, target)) : []),
      facts(object, row, usage.get(`${namespace} ${name}`)),
      kind === PODS && containers(object),
      conditions(object),
    ]);
  }

  const usage = followUsage(target, "", signal);
  const own = { fieldSelector: `metadata.name=${name}`, includeObject: "Object" };
  void follow(pathOf(kind, namespace), own, signal, (changed) => {
    state = changed;
    draw();
  });
  every(AGE_MS, signal, draw);
  main.append(top);
  const labelSelector = selectorText(kind, object.spec?.selector);
  if (kind === NODES || labelSelector) {
    const selectors = { labelSelector, fieldSelector: kind === NODES ? `spec.nodeName=${name}` : "" };
    main.append(h("h2", {}, "Pods"), ...liveTable({ kind: PODS, namespace, selectors }, signal));
  }
  const fieldSelector = `involvedObject.kind=${object.kind},involvedObject.name=${name}`;
  const events = liveTable({ kind: EVENTS, namespace, selectors: { fieldSelector }, omitted: "Object" }, signal);
  main.append(h("h2", {}, "Events"), ...events);
}

/**
 * @param {import("./pod.js").Explanation} explanation
 * @param {Target} target
 */
function note({ tone, title, text, log }, target) {
  const link = log && h("a", { href: href({ ...target, tab: "Logs", ...log }) }, "See its log.");
  return h("div", { class: `note ${tone}` }, h("strong", {}, title), h("p", {}, text, " ", link));
}

/**
 * The columns of `kubectl get -o wide`, the owners and the labels.
 * @param {ApiObject} object
 * @param {import("./api.js").Row | undefined} row
 * @param {Record<string, string> | undefined} usage
 */
function facts({ metadata: { namespace = "", ownerReferences = [], labels = {} } }, row, usage) {
  const cells = Object.keys(row?.cells ?? {}).flatMap((column) => {
    const text = row ? textOf(row, column, Date.now()) : "";
    if (!row || column === "Name" || ["", "<none>"].includes(text)) return [];
    const link = column === "Node" && h("a", { href: href({ kind: NODES, name: text }) }, text);
    return [[column, link || h("span", { class: column === "Status" && toneOf(row.cells) }, text)]];
  });
  const chips = Object.entries(labels).map(([key, value]) => h("code", {}, `${key}=${value}`));
  const all = [
    ...cells,
    ...Object.entries(usage ?? {}),
    ...ownerReferences.map((owner) => ["Owner", ownerLink(owner, namespace, "")]),
  ];
  const fact = (/** @type {(Node | string)[]} */ [title, value]) =>
    h("div", {}, h("dt", {}, title), h("dd", {}, value));
  const last = chips.length > 0 && h("div", { class: "labels" }, h("dt", {}, "Labels"), h("dd", {}, ...chips));
  return h("dl", { class: "card facts" }, ...all.map(fact), last);
}

/** @param {ApiObject} pod */
function containers(pod) {
  const rows = containersOf(pod).map(({ name, image, status }) => [
    name,
    image,
    stateText(status?.state, Date.now()),
    stateText(status?.lastState, Date.now()),
    status && String(status.restartCount),
  ]);
  return h("div", { class: "card list" }, table(["Container", "Image", "State", "Last state", "Restarts"], rows));
}

/** @param {ApiObject} object */
function conditions({ status }) {
  // A custom object may have anything here.
  const all = Array.isArray(status?.conditions) ? status.conditions.filter((one) => one?.type) : [];
  const rows = all.map(({ type, status, lastTransitionTime, reason, message }) => [
    type,
    String(status),
    lastTransitionTime && period((Date.now() - Date.parse(lastTransitionTime)) / 1000),
    reason,
    message,
  ]);
  const titles = ["Condition", "Status", "Since", "Reason", "Message"];
  return rows.length > 0 && h("div", { class: "card list" }, table(titles, rows));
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
