// The last minute of the control plane: a lane for each master, the latency of writes, and the changes in words.

import { clock, h, svg } from "./dom.js";
import { samples } from "./status.js";

/** @typedef {import("./status.js").Sample} Sample */

const WINDOW_MS = 60_000;
const TICK_MS = 10_000;
/** A narrower picture has room for every other tick. */
const NARROW_PX = 500;
/** A longer gap between samples is left blank: a browser slows the polls of a hidden tab. */
const GAP_MS_MAX = 3500;
const [LEFT_PX, LANE_PX, CHART_PX, AXIS_PX] = [70, 26, 84, 22];
/** The ends of the chart's logarithmic scale. */
const [LATENCY_MS_MIN, LATENCY_MS_MAX] = [0.3, 3000];
const HAPPENINGS_MAX = 8;

/** @param {number} width in pixels */
export function timeline(width) {
  const now = Date.now();
  const shown = samples.filter((sample) => sample.unixMs > now - WINDOW_MS - GAP_MS_MAX);
  const x = (/** @type {number} */ unixMs) => LEFT_PX + (width - LEFT_PX) * Math.max(0, 1 - (now - unixMs) / WINDOW_MS);
  const names = [...new Set(shown.flatMap((sample) => sample.status?.masters.map(({ name }) => name) ?? []))].sort();
  const top = names.length * LANE_PX + 10;
  const bottom = top + CHART_PX;
  const y = (/** @type {number} */ ms) =>
    bottom -
    (CHART_PX * Math.log(Math.min(Math.max(ms, LATENCY_MS_MIN), LATENCY_MS_MAX) / LATENCY_MS_MIN)) /
      Math.log(LATENCY_MS_MAX / LATENCY_MS_MIN);
  const picture = svg("svg", {
    class: "timeline",
    height: bottom + AXIS_PX,
    role: "img",
    "aria-label": "Roles of the masters and latency of writes in the last minute",
  });
  /** @type {(span: {begin: number, end: number}, kind: string, y: number, height: number) => Element} */
  const bar = ({ begin, end }, kind, y, height) =>
    svg("rect", { class: kind, x: x(begin), width: Math.max(1, x(end) - x(begin)), y, height });

  names.forEach((name, lane) => {
    picture.append(svg("text", { x: 0, y: lane * LANE_PX + 15 }, name.slice(0, 10)));
    const roleOf = (/** @type {Sample} */ { status }) => {
      const master = status?.masters.find((one) => one.name === name);
      return master?.role === "leader" ? `leader ${master.term}` : master?.role;
    };
    for (const span of spans(shown, roleOf, now)) {
      const [role = "", term] = span.value.split(" ");
      picture.append(bar(span, role, lane * LANE_PX, LANE_PX - 5));
      if (term && x(span.end) - x(span.begin) > 60)
        picture.append(svg("text", { class: "term", x: x(span.begin) + 6, y: lane * LANE_PX + 15 }, `term ${term}`));
    }
  });
  for (const ms of [1, 10, 100, 1000]) {
    picture.append(
      svg("line", { x1: LEFT_PX, x2: width, y1: y(ms), y2: y(ms) }),
      svg("text", { x: 0, y: y(ms) + 4 }, `${ms} ms`),
    );
  }
  // A poll that has failed says nothing about the cluster: the browser may have been busy.
  const writes = (/** @type {Sample} */ { status }) =>
    !status ? "unknown" : status.storeLeader ? undefined : "outage";
  for (const span of spans(shown, writes, now)) picture.append(bar(span, span.value, top, CHART_PX));
  const points = shown.flatMap(({ unixMs, latencyMs }) =>
    latencyMs === undefined ? [] : `${x(unixMs)},${y(latencyMs)}`,
  );
  picture.append(svg("polyline", { points: points.join(" ") }));
  for (let ago = 0; ago <= WINDOW_MS; ago += width < NARROW_PX ? 2 * TICK_MS : TICK_MS) {
    const anchor = ago === 0 ? "end" : "middle";
    picture.append(
      svg("text", { x: x(now - ago), y: bottom + 16, "text-anchor": anchor }, ago ? `-${ago / 1000} s` : "now"),
    );
  }
  return picture;
}

/**
 * The stretches of time in which `valueOf` stays the same.
 * @param {Sample[]} all
 * @param {(sample: Sample) => string | undefined} valueOf
 * @param {number} now
 */
function spans(all, valueOf, now) {
  /** @type {{value: string, begin: number, end: number}[]} */
  const found = [];
  all.forEach((sample, at) => {
    const [value, last] = [valueOf(sample), found.at(-1)];
    const end = Math.min(all[at + 1]?.unixMs ?? now, sample.unixMs + GAP_MS_MAX);
    if (value && last?.value === value && last.end === sample.unixMs) last.end = end;
    else if (value) found.push({ value, begin: sample.unixMs, end });
  });
  return found;
}

/** What has changed since the dashboard was opened, the newest first. */
export function happenings() {
  /** @type {Map<string, string>} */
  const known = new Map();
  /** @type {HTMLElement[]} */
  const items = [];
  for (const { unixMs, status } of samples) {
    /** @type {(subject: string, value: string | null, words: (old: string) => string) => void} */
    const note = (subject, value, words) => {
      const old = known.get(subject);
      if (value && old && old !== value) items.unshift(h("li", {}, h("time", {}, clock(unixMs)), words(old)));
      if (value) known.set(subject, value);
    };
    if (!status) continue;
    for (const { name, role } of status.masters) {
      note(
        `master ${name}`,
        role === "down" ? "down" : "up",
        (old) => `${name} ${old === "up" ? "stopped answering" : "is back"}`,
      );
    }
    note("quorum", String(status.spareFailures >= 0), (old) =>
      old === "true" ? "The quorum is lost" : "The quorum is back",
    );
    for (const [part, leader] of Object.entries({
      store: status.storeLeader,
      scheduler: status.schedulerLeader,
      controllers: status.controllersLeader,
    })) {
      note(part, leader, (old) => `${leader ?? ""} took over the ${part} from ${old}`);
    }
  }
  return items.slice(0, HAPPENINGS_MAX);
}
