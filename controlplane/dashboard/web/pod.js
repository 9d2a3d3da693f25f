// Why a pod does not run, in words. Pure.

import { period } from "./dom.js";

/**
 * @typedef {{reason?: string, message?: string, exitCode?: number, finishedAt?: string}} Detail
 * @typedef {{waiting?: Detail, running?: Detail, terminated?: Detail}} State
 * @typedef {{name: string, ready: boolean, restartCount: number, state?: State, lastState?: State}} ContainerStatus
 * @typedef {{name: string, image: string, readinessProbe?: object, startupProbe?: object,
 *   resources?: {limits?: Record<string, string>}}} Container
 * @typedef {{tone: string, title: string, text: string, log?: {container: string, previous: string}}} Explanation
 * @typedef {import("./object.js").ApiObject} ApiObject
 */

const SEE_EVENTS = "The events below say more.";

/**
 * The containers in the order in which they start.
 * @param {ApiObject} pod
 */
export function containersOf({ spec = {}, status = {} }) {
  const statuses = [...(status.initContainerStatuses ?? []), ...(status.containerStatuses ?? [])];
  return [...(spec.initContainers ?? []), ...(spec.containers ?? [])].map((container) => ({
    ...container,
    status: statuses.find(({ name }) => name === container.name),
  }));
}

/**
 * @param {State | undefined} state
 * @param {number} nowMs
 */
export function stateText({ waiting, running, terminated } = {}, nowMs) {
  if (!terminated) return running ? "Running" : (waiting?.reason ?? "");
  const { reason = "Terminated", exitCode, finishedAt } = terminated;
  const when = finishedAt ? `, ${period((nowMs - Date.parse(finishedAt)) / 1000)} ago` : "";
  return `${reason} with exit code ${exitCode}${when}`;
}

/**
 * Empty for a pod that is ready or has succeeded.
 * @param {ApiObject} pod
 * @param {number} nowMs
 * @returns {Explanation[]}
 */
export function explain(pod, nowMs) {
  const { metadata, spec = {}, status = {} } = pod;
  if (metadata.deletionTimestamp) {
    const finalizers = metadata.finalizers?.join(", ");
    const text = `It waits for ${finalizers ? `the finalizers ${finalizers}` : `node ${spec.nodeName} to stop it`}.`;
    return [{ tone: "warn", title: "The pod is being deleted", text }];
  }
  if (status.phase === "Succeeded") return [];
  if (status.reason) return [{ tone: "bad", title: status.reason, text: status.message ?? "" }];
  if (!spec.nodeName) {
    const refusal = status.conditions?.find(({ type }) => type === "PodScheduled")?.message;
    const text = refusal ?? `The scheduler "${spec.schedulerName}" has not looked at it yet.`;
    return [{ tone: "warn", title: "The pod has no node", text }];
  }
  const found = containersOf(pod).flatMap((container) => explainContainer(container, nowMs) ?? []);
  const ready = status.conditions?.find(({ type }) => type === "Ready");
  if (found.length || ready?.status === "True") return found;
  const title = status.phase === "Pending" ? `The pod has not started on ${spec.nodeName}` : "The pod is not ready";
  return [{ tone: "warn", title, text: sentences(ready?.message, SEE_EVENTS) }];
}

/**
 * @param {ReturnType<typeof containersOf>[number]} container
 * @param {number} nowMs
 * @returns {Explanation | undefined}
 */
function explainContainer({ name, status, resources, readinessProbe, startupProbe }, nowMs) {
  if (!status || status.ready) return undefined;
  const { state: { waiting, running, terminated } = {}, lastState, restartCount } = status;
  const isLooping = waiting?.reason === "CrashLoopBackOff";
  if (waiting?.message && !isLooping)
    return { tone: "bad", title: `Container ${name} cannot start: ${waiting.reason}`, text: waiting.message };
  const end = terminated ?? lastState?.terminated;
  if (end && (isLooping || end.exitCode)) {
    const limit = resources?.limits?.memory;
    const text = sentences(
      `Last run: ${stateText({ terminated: end }, nowMs)}`,
      end.reason === "OOMKilled" && (limit ? `Its memory limit is ${limit}` : "It has no memory limit of its own"),
      end.exitCode === 0 && "The pod's restartPolicy restarts it even after a success",
      end.message,
      restartCount > 0 && `Restarts: ${restartCount}`,
    );
    const title = `Container ${name} ${restartCount || isLooping ? "keeps crashing" : "has failed"}`;
    return { tone: "bad", title, text, log: { container: name, previous: terminated ? "" : "true" } };
  }
  if (!running || !(readinessProbe ?? startupProbe)) return undefined;
  const text = sentences(`It has not passed its ${readinessProbe ? "readiness" : "startup"} probe`, SEE_EVENTS);
  return { tone: "warn", title: `Container ${name} is not ready`, text, log: { container: name, previous: "" } };
}

/** @param {(string | false | undefined)[]} parts */
function sentences(...parts) {
  return parts.flatMap((part) => (part ? part.trim().replace(/\.?$/, ".") : [])).join(" ");
}
