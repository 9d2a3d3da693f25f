// For the first page: the masters as they are now, what is wrong, and the time line.

import { bytes, h, period, update } from "./dom.js";
import { POLL_MS, lastKnown, latencyMs, onSample, samples } from "./status.js";
import { happenings, timeline } from "./timeline.js";

/** @typedef {import("./status.js").Status} Status */

/** A master's own latency is the mean of this time. */
const LATENCY_WINDOW_MS = 10_000;

/**
 * @param {HTMLElement} main
 * @param {AbortSignal} signal
 */
export function showControlPlane(main, signal) {
  const [summary, problems, masters] = [
    h("span", { class: "faint" }),
    h("div", { class: "stack" }),
    h("div", { class: "masters" }),
  ];
  const [picture, list] = [h("div"), h("ul", { class: "happenings" })];
  const keys = Object.entries({
    leader: "leader",
    follower: "follower",
    learner: "learner",
    down: "down",
    outage: "no writes",
    unknown: "unknown",
  });
  const legend = keys.map(([kind, title]) => h("span", { class: "faint" }, h("span", { class: `key ${kind}` }), title));
  const heading = h("div", { class: "bar" }, h("h2", {}, "Roles and write latency"), ...legend);
  const card = h("section", { class: "card stack" }, heading, picture, list);
  main.append(h("div", { class: "bar" }, h("h1", {}, "Control plane"), summary), problems, masters, card);
  onSample(({ error, isForbidden }) => {
    const status = lastKnown()?.status;
    const unknown = isForbidden
      ? h("p", { class: "faint" }, "Its status is shown to users with the ClusterRole system:monitoring.")
      : error && h("p", { class: "note faint" }, `The status is unknown: ${error}`);
    update(problems, unknown || !status ? [unknown] : status.problems.map((problem) => advice(problem, status)));
    for (const element of [summary, masters]) element.classList.toggle("stale", Boolean(error));
    card.hidden = !status;
    if (!status) return;
    summary.textContent = describe(status);
    update(
      masters,
      status.masters.map((master) => masterCard(master, status)),
    );
    picture.replaceChildren(timeline(picture.clientWidth));
    update(list, happenings());
  }, signal);
}

/** @param {Status} status */
function describe({ masters, spareFailures, observer }) {
  const spare = spareFailures < 0 ? "no quorum" : `${spareFailures || "none"} may fail`;
  return `${masters.filter(({ role }) => role !== "down").length} of ${masters.length} masters answer, ${spare} · as ${observer} sees it`;
}

/**
 * @param {Status["problems"][number]} problem
 * @param {Status} status
 */
function advice({ message, advice }, { health }) {
  const parts = advice.split("`").map((part, at) => (at % 2 ? h("code", {}, part) : part));
  return h(
    "div",
    { class: `note ${health === "Unavailable" ? "bad" : "warn"}` },
    h("strong", {}, message),
    h("p", {}, ...parts),
  );
}

/**
 * @param {import("./status.js").Master} master
 * @param {Status} status
 */
function masterCard(master, status) {
  const { name, role, term, lag, report } = master;
  const earlier = samples.slice(-LATENCY_WINDOW_MS / POLL_MS).find((sample) => sample.status)?.status?.masters ?? [];
  const leaders = Object.entries({
    store: status.storeLeader,
    scheduler: status.schedulerLeader,
    controllers: status.controllersLeader,
  });
  const facts = {
    Leads: leaders.flatMap(([part, leader]) => (leader === name ? part : [])).join(", "),
    "Term, lag": role !== "down" && `${term}, ${lag} entries`,
    Writes: latencyMs(earlier, [master])?.toFixed(1).concat(" ms"),
    Store:
      report &&
      `${bytes(report.storeBytes)}${report.diskFreeBytes === null ? "" : `, ${bytes(report.diskFreeBytes)} free`}`,
    Backup:
      report &&
      (!report.backup
        ? "not configured"
        : report.backup.ageSeconds === null
          ? "none yet"
          : `${period(report.backup.ageSeconds)} old`),
    Certificates: report?.certificate && `${period(report.certificate.leftSeconds)} left`,
    Version: report?.version,
  };
  const rows = Object.entries(facts).flatMap(([title, fact]) => [h("dt", {}, title), h("dd", {}, fact || "–")]);
  const title = h("div", { class: "bar" }, h("h2", {}, name), h("span", { class: "pill" }, role));
  return h("section", { class: `card master ${role}` }, title, h("dl", {}, ...rows));
}
