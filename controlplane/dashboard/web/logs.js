// The log of a container, as it is written.

import { parameter } from "./address.js";
import { colored } from "./ansi.js";
import { get, pieces } from "./api.js";
import { choice, h, messageOf } from "./dom.js";
import { pathOf } from "./kinds.js";

const FIRST_LINES = "1000";
/** Older text leaves the page. */
export const [CHARS_MAX, LINES_MAX] = [500_000, 5000];
const DRAW_MS = 100;

/** @type {import("./object.js").Tab} */
export function showLogs(main, { kind, namespace, name }, pod, signal) {
  const containers = [...(pod.spec?.containers ?? []), ...(pod.spec?.initContainers ?? [])];
  const names = containers.map(({ name }) => /** @type {[string, string]} */ ([name, name]));
  const container = choice("Container", names, parameter("container"), () => void read());
  const previous = h("input", { type: "checkbox", checked: Boolean(parameter("previous")) && "" });
  const again = h("button", { type: "button" }, "Reload");
  const filter = h("input", { type: "search", id: "filter", placeholder: "Search ( / )", "aria-label": "Search" });
  const [text, state] = [h("pre"), h("p", { class: "faint" })];
  const box = h("div", { class: "card fill", tabindex: 0 }, text);
  main.append(
    h("div", { class: "bar" }, container, h("label", {}, previous, " Previous container"), again, filter),
    box,
    state,
  );
  let reading = new AbortController();
  /** @type {string[]} One for each child of `text`. The last one has no end yet. */
  let lines = [];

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
    [lines, text.textContent, state.textContent] = [[], "", "Following …"];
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
    const added = `${lines.pop() ?? ""}${piece}`.slice(-CHARS_MAX).split("\n").slice(-LINES_MAX);
    text.lastChild?.remove();
    lines.push(...added);
    for (const line of added) {
      const parts = colored(line).map(({ text, color }) => (color ? h("span", { class: color }, text) : text));
      search(text.appendChild(h("span", {}, ...parts, "\n")));
    }
    let chars = lines.reduce((sum, line) => sum + line.length, 0);
    while (chars > CHARS_MAX || lines.length > LINES_MAX) {
      chars -= lines.shift()?.length ?? 0;
      text.firstChild?.remove();
    }
    if (isAtEnd) box.scrollTop = box.scrollHeight;
  }

  /** @param {Element} line */
  function search(line) {
    line.toggleAttribute("hidden", !line.textContent.toLowerCase().includes(filter.value.toLowerCase()));
  }

  filter.addEventListener("input", () => [...text.children].forEach(search));
  previous.addEventListener("change", () => void read());
  again.addEventListener("click", () => void read());
  void read();
}
