// Polls the cluster's status for as long as the dashboard is open, and remembers the last minutes for the time line.

import { json, sleep } from "./api.js";
import { messageOf } from "./dom.js";

/**
 * @typedef {{ageSeconds: number | null, error: string | null}} Backup
 * @typedef {{version: string, leadsScheduler: boolean, leadsControllers: boolean, storeBytes: number, diskFreeBytes: number | null,
 *   writes: number, writeSeconds: number, certificate: {leftSeconds: number} | null, backup: Backup | null}} Report
 * @typedef {{name: string, role: string, term: number, lag: number, report: Report | null}} Master
 * @typedef {{observer: string, health: string, spareFailures: number, storeLeader: string | null, schedulerLeader: string | null,
 *   controllersLeader: string | null, masters: Master[], problems: {reason: string, message: string, advice: string}[]}} Status
 * @typedef {{unixMs: number, status?: Status, error?: string, isForbidden?: boolean, latencyMs?: number}} Sample
 *   `latencyMs` is the mean of the writes that have ended since the sample before.
 */

export const POLL_MS = 400;
const FORBIDDEN_POLL_MS = 60_000;
const TIME_OUT_MS = 3000;
const SAMPLES_MAX = 1000;

/** @type {Sample[]} The oldest first. */
export const samples = [];
const polls = new EventTarget();

/**
 * Calls `listener` with the newest sample: now, and after each poll.
 * @param {(sample: Sample) => void} listener
 * @param {AbortSignal} [signal]
 */
export function onSample(listener, signal) {
  const call = () => samples.slice(-1).forEach((sample) => listener(sample));
  polls.addEventListener("sample", call, signal && { signal });
  call();
}

/** The newest sample that has a status. */
export function lastKnown() {
  return samples.findLast((sample) => sample.status);
}

export async function pollForever() {
  for (;;) {
    try {
      const status = /** @type {Status} */ (await json("/status", AbortSignal.timeout(TIME_OUT_MS)));
      samples.push({
        unixMs: Date.now(),
        status,
        latencyMs: latencyMs(lastKnown()?.status?.masters ?? [], status.masters),
      });
    } catch (error) {
      // Only a refusal names the ClusterRole that is missing.
      const isForbidden = messageOf(error).includes("system:monitoring");
      samples.push({ unixMs: Date.now(), error: messageOf(error), isForbidden });
    }
    if (samples.length > SAMPLES_MAX) samples.shift();
    polls.dispatchEvent(new Event("sample"));
    await sleep(samples.at(-1)?.isForbidden ? FORBIDDEN_POLL_MS : POLL_MS);
  }
}

/**
 * The mean time of the writes between two reports of these masters.
 * @param {Master[]} before
 * @param {Master[]} after
 */
export function latencyMs(before, after) {
  let [writes, seconds] = [0, 0];
  for (const { name, report } of after) {
    const old = before.find((master) => master.name === name)?.report;
    // A master that has restarted counts anew.
    if (!old || !report || report.writes < old.writes) continue;
    writes += report.writes - old.writes;
    seconds += report.writeSeconds - old.writeSeconds;
  }
  return writes ? (1000 * seconds) / writes : undefined;
}
