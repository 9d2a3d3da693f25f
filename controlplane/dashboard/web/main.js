// Chooses the page by the address, and keeps the frame around it current.

import { takeSecret } from "./api.js";
import { showControlPlane } from "./control-plane.js";
import { clock, h, href } from "./dom.js";
import { USUAL, showKinds } from "./kinds.js";
import { showList } from "./list.js";
import { showObject } from "./object.js";
import { lastKnown, onSample, pollForever, samples } from "./status.js";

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
  const parameters = new URLSearchParams(location.hash.slice(1));
  const [kind = "", namespace = "", name = "", tab = ""] = ["kind", "namespace", "name", "tab"].map(
    (key) => parameters.get(key) ?? "",
  );
  // A new element, so that a late answer for the last page is not seen.
  const main = h("main", { tabindex: -1 });
  find("main").replaceWith(main);
  const pages = [["", "Control plane"], ...USUAL, ["all", "All kinds"]];
  find("nav").replaceChildren(
    ...pages.map(([id = "", title]) =>
      h("a", { href: href({ kind: id }), "aria-current": id === kind && "page" }, title),
    ),
  );
  document.title = `${name || (pages.find(([id]) => id === kind)?.[1] ?? kind)} · Keelstone`;
  if (!kind) showControlPlane(main, page.signal);
  else if (kind === "all") void showKinds(main, page.signal);
  else if (!name) showList(main, kind, namespace, page.signal);
  else void showObject(main, { kind, namespace, name }, tab || "Overview", page.signal);
}

/** @param {import("./status.js").Sample} sample */
function showHealth({ status }) {
  const [pill, stale] = [find("#health"), find("#stale")];
  const health = status?.health ?? "Status unknown";
  if (pill.textContent !== health) [pill.textContent, pill.className] = [health, `pill ${TONES[health] ?? "faint"}`];
  // A user who may not read the status has never had one.
  stale.hidden = !lastKnown() || (status?.spareFailures ?? -1) >= 0;
  if (stale.hidden) return;
  const lastGood = samples.findLast((sample) => sample.status?.storeLeader);
  const since = lastGood ? ` since ${clock(lastGood.unixMs)}` : "";
  const text = status
    ? `No quorum${since}. The masters are shown live; nodes, pods and all other objects are stale: they are as last stored.`
    : `No answer since ${clock(lastKnown()?.unixMs ?? 0)}. All that is shown is stale.`;
  if (stale.textContent !== text) stale.textContent = text;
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
document.addEventListener("visibilitychange", show);
window.addEventListener("hashchange", () => {
  show();
  find("main").focus();
});
takeSecret();
show();
onSample(showHealth);
void pollForever();
