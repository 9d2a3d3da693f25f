// Chooses the page by the address, and keeps the frame around it current.

import { chosenNamespace, defaults, href, parameter } from "./address.js";
import { json, takeSecret } from "./api.js";
import { showControlPlane } from "./control-plane.js";
import { clock, h, update } from "./dom.js";
import { showHistory } from "./history.js";
import { USUAL, discover, isNamespaced, showKinds, titleOf } from "./kinds.js";
import { showList } from "./list.js";
import { namespaceChoice, readNamespaces } from "./namespaces.js";
import { showObject } from "./object.js";
import { lastKnown, onSample, pollForever, samples } from "./status.js";
import { showTrouble } from "./trouble.js";

/** The first page does not wait longer for the kinds and namespaces: it matters most when the cluster does not answer. */
const START_MS_MAX = 2000;
/** @type {Record<string, string>} */
const TONES = { Healthy: "good", Degraded: "warn", Unavailable: "bad" };
let page = new AbortController();

/** @param {string} selector */
function find(selector) {
  return /** @type {HTMLElement} */ (document.querySelector(selector));
}

function show() {
  page.abort();
  // A browser has six connections for all its tabs, and each watch takes one.
  if (document.hidden) return;
  page = new AbortController();
  takeSecret();
  const [kind = "", name = "", tab = ""] = ["kind", "name", "tab"].map(parameter);
  const namespace = isNamespaced(kind) ? chosenNamespace() : "";
  // A new element, so that a late answer for the last page is not seen.
  const [main, { signal }] = [h("main", { tabindex: -1 }), page];
  find("main").replaceWith(main);
  showFrame(kind, name, signal);
  if (name) {
    void showObject(main, { kind, namespace: parameter("namespace"), name }, tab || "Overview", signal);
  } else if (kind === "history" || tab === "History") {
    const of = kind === "history" ? "" : kind;
    main.append(h("h1", {}, `History${of && ` of ${titleOf(of)}`}${namespace && ` in ${namespace}`}`));
    showHistory(main, { kind: of, namespace, name }, signal);
  } else if (kind === "all") {
    void showKinds(main, signal);
  } else if (kind) {
    showList(main, kind, namespace, signal);
  } else {
    showTrouble(main, namespace, signal);
    showControlPlane(main, signal);
  }
}

/**
 * @param {string} kind
 * @param {string} name
 * @param {AbortSignal} signal
 */
function showFrame(kind, name, signal) {
  const pages = new Map([["", "Cluster"], ["history", "History"], ...USUAL, ["all", "All kinds"]]);
  const current = pages.has(kind) ? kind : "all";
  find("nav").replaceChildren(
    ...[...pages].map(([id, title]) =>
      h("a", { href: href({ kind: id }), "aria-current": id === current && "page" }, title),
    ),
  );
  revealCurrent();
  for (const link of document.querySelectorAll("header a")) link.setAttribute("href", href({}));
  document.title = `${name || (pages.get(kind) ?? kind)} · Keelstone`;
  find("#namespace").replaceChildren(namespaceChoice());
  void readNamespaces(signal).then(() => update(find("#namespace"), [namespaceChoice()]));
}

/** In a narrow window, the navigation scrolls sideways. */
function revealCurrent() {
  document.querySelector("nav [aria-current]")?.scrollIntoView({ block: "nearest", inline: "center" });
}

/** @param {import("./status.js").Sample} sample */
function showHealth({ status, isForbidden = false }) {
  const [pill, stale] = [find("#health"), find("#stale")];
  const health = `Control plane ${status?.health.toLowerCase() ?? "unknown"}`;
  if (pill.textContent !== health)
    [pill.textContent, pill.className] = [health, `pill ${TONES[status?.health ?? ""] ?? "faint"}`];
  pill.hidden = isForbidden;
  stale.hidden = isForbidden || !lastKnown() || (status?.spareFailures ?? -1) >= 0;
  if (stale.hidden) return;
  const lastGood = samples.findLast((sample) => sample.status?.storeLeader);
  const since = lastGood ? ` since ${clock(lastGood.unixMs)}` : "";
  const text = status
    ? `No quorum${since}. The masters are shown live; nodes, pods and all other objects are stale: they are as last stored.`
    : `No status since ${clock(lastKnown()?.unixMs ?? 0)}. What is shown may be stale.`;
  if (stale.textContent !== text) [stale.textContent, stale.className] = [text, `note ${status ? "bad" : "faint"}`];
}

/** Reads what the pages need to know about the user and the cluster. Without it, they show their own errors. */
async function prepare() {
  const { signal } = new AbortController();
  defaults.namespace = (await json("/context", signal)).namespace ?? "";
  await Promise.all([discover(signal), readNamespaces(signal)]);
}

function switchTheme() {
  const root = document.documentElement.style;
  const isDark = root.colorScheme ? root.colorScheme === "dark" : matchMedia("(prefers-color-scheme: dark)").matches;
  root.colorScheme = isDark ? "light" : "dark";
  localStorage.setItem("theme", root.colorScheme);
}

document.documentElement.style.colorScheme = localStorage.getItem("theme") ?? "";
find("#theme").addEventListener("click", switchTheme);
document.addEventListener("keydown", (event) => {
  if (event.key !== "/" || event.target instanceof HTMLInputElement) return;
  document.getElementById("filter")?.focus();
  event.preventDefault();
});
takeSecret();
onSample(showHealth);
void pollForever();
document.addEventListener("visibilitychange", show);
window.addEventListener("resize", revealCurrent);
window.addEventListener("hashchange", () => {
  show();
  find("main").focus();
});
const early = setTimeout(show, START_MS_MAX);
await prepare().catch(() => {});
clearTimeout(early);
show();
