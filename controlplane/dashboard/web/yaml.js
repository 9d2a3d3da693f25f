// The YAML of an object, as it changes.

import { follow, get } from "./api.js";
import { failure, h } from "./dom.js";
import { SECRETS, pathOf } from "./kinds.js";

/** @type {import("./object.js").Tab} */
export function showYaml(main, { kind, namespace, name }, _, signal) {
  const [text, state] = [h("pre"), h("p", { class: "bad" })];
  const [managed, values] = [h("input", { type: "checkbox" }), h("input", { type: "checkbox" })];
  const controls = [
    h("label", {}, managed, " Show managedFields"),
    kind === SECRETS && h("label", {}, values, " Show values"),
  ];
  main.append(h("div", { class: "bar" }, ...controls), h("div", { class: "card fill", tabindex: 0 }, text), state);
  let [yaml, wanted] = ["", 0];

  function draw() {
    const shown = kind === SECRETS && !values.checked ? masked(yaml) : yaml;
    text.textContent = managed.checked ? shown : shown.replace(/^ {2}managedFields:\n( {2}[ -].*\n)*/m, "");
  }

  /** @param {number} version */
  async function load(version) {
    const path = `${pathOf(kind, namespace, name)}?resourceVersion=${version}`;
    const loaded = await (await get(path, signal, "application/yaml")).text();
    // An older answer may come last.
    if (version === wanted) yaml = loaded;
    draw();
  }

  for (const control of [managed, values]) control.addEventListener("change", draw);
  void follow(pathOf(kind, namespace), { fieldSelector: `metadata.name=${name}` }, signal, ({ rows, error }) => {
    const [row] = rows.values();
    state.textContent = error ? `Not current: ${error}` : row ? "" : "The object has been deleted.";
    if (!row || row.version === wanted) return;
    wanted = row.version;
    load(wanted).catch((/** @type {unknown} */ failed) => state.replaceChildren(failure(failed)));
  });
}

/**
 * Hides the values of a Secret, and the copy of them that `kubectl apply` keeps in an annotation.
 * @param {string} yaml
 */
function masked(yaml) {
  return yaml
    .replace(/^data:\n( .*\n)*/m, (data) => data.replace(/: .*/g, ": '***'"))
    .replace(/^( {4}kubectl\.kubernetes\.io\/last-applied-configuration:)[^\n]*\n(( {5}[^\n]*)?\n)*/m, "$1 '***'\n");
}
