// The log of a container, as it is written.

import { get, pieces } from "./api.js";
import { h, messageOf } from "./dom.js";
import { pathOf } from "./kinds.js";

const FIRST_LINES = "1000";
/** Older text leaves the page. */
const CHARS_MAX = 500_000;
const DRAW_MS = 100;

/** @type {import("./object.js").Tab} */
export function showLogs(main, { kind, namespace, name }, pod, signal) {
  const containers = [...(pod.spec?.containers ?? []), ...(pod.spec?.initContainers ?? [])];
  const container = h("select", { "aria-label": "Container" }, ...containers.map((one) => h("option", {}, one.name)));
  const [previous, again] = [h("input", { type: "checkbox" }), h("button", { type: "button" }, "Reload")];
  const [text, state] = [h("pre"), h("p", { class: "faint" })];
  const box = h("div", { class: "card fill", tabindex: 0 }, text);
  main.append(
    h("div", { class: "bar" }, container, h("label", {}, previous, " Previous container"), again),
    box,
    state,
  );
  let reading = new AbortController();

  async function read() {
    reading.abort();
    reading = new AbortController();
    const own = AbortSignal.any([signal, reading.signal]);
    const query = new URLSearchParams({
      container: container.value,
      follow: "true",
      tailLines: FIRST_LINES,
      previous: String(previous.checked),
    });
    let waiting = "";
    const draw = () => {
      if (!own.aborted) append(waiting);
      waiting = "";
    };
    [text.textContent, state.textContent] = ["", "Following …"];
    try {
      for await (const piece of pieces(await get(`${pathOf(kind, namespace, name)}/log?${query}`, own))) {
        if (!waiting) setTimeout(draw, DRAW_MS);
        waiting = (waiting + piece).slice(-CHARS_MAX);
      }
      state.textContent = "The log has ended.";
    } catch (error) {
      if (!own.aborted) state.textContent = `Not following: ${messageOf(error)}`;
    }
  }

  /** @param {string} piece */
  function append(piece) {
    const isAtEnd = box.scrollTop + box.clientHeight >= box.scrollHeight - 8;
    text.append(piece);
    if (text.textContent.length > CHARS_MAX) text.textContent = text.textContent.slice(-CHARS_MAX / 2);
    if (isAtEnd) box.scrollTop = box.scrollHeight;
  }

  for (const control of [container, previous]) control.addEventListener("change", () => void read());
  again.addEventListener("click", () => void read());
  void read();
}
