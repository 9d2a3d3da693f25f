// The parts of the pages that need no browser. `make lint-web` runs these tests.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { test } from "node:test";

import { colored } from "../web/ansi.js";
import { sorted, textOf, toneOf } from "../web/cells.js";
import { changesBetween, excerpts } from "../web/changes.js";
import { explain } from "../web/pod.js";
import { makerOf, undoCommand } from "../web/undo.js";

const told = (...versions) => changesBetween(...versions).map((c) => `${c.path} ${excerpts(c).join(">")}`);

test("a change names list items, lists what is new field by field, and hides the status unless asked", () => {
  const version = (status, ...containers) => ({ metadata: { resourceVersion: status }, spec: { containers }, status });
  const before = version(1, { name: "b", image: "1" }, { name: "a", image: "1" });
  const after = version(2, { name: "a", image: "1" }, { name: "b", image: "2" });
  assert.deepEqual(told(before, after, false), ['spec.containers[b].image "1">"2"']);
  assert.deepEqual(told(before, after, true).slice(1), ["status 1>2"]);
  assert.deepEqual(told({ kind: "A", spec: { args: ["x"], empty: {} } }, null, false), [
    'spec.args ["x"]>',
    "spec.empty {}>",
  ]);
});

test("what lies deeper than the bound is compared as a whole", () => {
  const nested = (depth, value) => (depth ? { a: nested(depth - 1, value) } : value);
  const after = (depth) => changesBetween(nested(depth, 1), nested(depth, 2), false)[0].after;
  assert.deepEqual([after(32), after(33)], [2, { a: 2 }]);
});

test("a long value is cut around its first difference", () => {
  const file = (word) => `${"line\n".repeat(500)}${word}${"\nline".repeat(500)}`;
  const [before, after] = excerpts({ before: file("old"), after: file("new") });
  assert.ok(before.includes("old") && after.includes("new") && after.length === 404, after);
});

test("a shell reads the undo command as the words that were meant", () => {
  const name = 'a\'; echo $HOME `id` "b"';
  const change = { revision: 8, group: "rbac.authorization.k8s.io", namespace: "", name, before: { kind: "Role" } };
  const command = undoCommand(change, ["--kubeconfig", "/my cluster/config"]);
  assert.deepEqual(execFileSync("sh", ["-c", `printf '%s\\n' ${command}`], { encoding: "utf8" }).split("\n"), [
    ...["keelstone", "undo", `role.rbac.authorization.k8s.io/${name}`, "--to", "7"],
    ...["--kubeconfig", "/my cluster/config", ""],
  ]);
});

test("an object with a controller is undone there, unless it has data of its own", () => {
  const maker = (resource, kind, controller = true) =>
    makerOf({ group: "", resource, before: { metadata: { ownerReferences: [{ kind, controller }] } } })?.kind;
  assert.deepEqual([maker("pods", "Job"), maker("persistentvolumeclaims", "Pod")], ["Job", "Pod"]);
  for (const none of [maker("pods", "Job", false), maker("secrets", "Db"), maker("persistentvolumeclaims", "Db")])
    assert.equal(none, undefined);
});

test("a row is green only if its object is ready", () => {
  for (const [tone, cells] of [
    ["good", { Status: "Running", Ready: "1/1" }],
    ["good", { Status: "Completed", Ready: "0/1" }],
    ["warn", { Status: "Running", Ready: "0/1" }],
    ["warn", { Ready: "2/10" }],
    ["warn", { Desired: "3", Ready: "2" }],
    ["bad", { Status: "Init:CrashLoopBackOff", Ready: "0/1" }],
    ["bad", { Status: "InvalidImageName", Ready: "0/1" }],
    ["", { Ready: "0/0" }],
    ["", { Ready: "True" }],
  ])
    assert.equal(toneOf(cells), tone, JSON.stringify(cells));
});

test("columns sort by what their cells mean, and ages advance", () => {
  for (const [column, ...order] of [
    ["Age", "90s", "5m", "3h", "2d"],
    ["CPU", "", "250m", "1", "1200m"],
    ["Capacity", "900Mi", "1G", "1Gi"],
    ["Restarts", "0", "2 (5m ago)", "10 (1s ago)"],
    ["Name", "web-2", "web-10"],
  ])
    assert.deepEqual(sorted(order.toReversed(), column, String), order);
  const row = { cells: { Restarts: "5 (4m21s ago)", "Last Seen": "<unknown>" }, receivedMs: 0 };
  assert.deepEqual([textOf(row, "Restarts", 60_000), textOf(row, "Last Seen", 60_000)], ["5 (5m ago)", "<unknown>"]);
});

test("a log keeps its basic colors and loses every escape sequence", () => {
  const shown = (line) => colored(line).map(({ text, color }) => `${color}:${text}`);
  assert.deepEqual(shown("\x1b[1;31mFATAL\x1b[m no \x1b[92mok\x1b[39m."), ["bad:FATAL", ": no ", "good:ok", ":."]);
  assert.deepEqual(shown("\x1b[38;5;31ma\x1b[2K\x1b]0;title\x07b\x1b(B\x1b[3"), [":a", ":b"]);
});

test("a pod's trouble is explained", () => {
  const why = (status, container = {}, pod = {}) => {
    const spec = { nodeName: "w1", containers: [{ name: "c", ...container }] };
    const statuses = [{ name: "c", restartCount: 0, ...status }];
    const all = explain({ metadata: {}, spec, status: { phase: "Pending", containerStatuses: statuses }, ...pod }, 0);
    return all.map(({ title, text }) => `${title}: ${text}`).join();
  };
  const looping = (terminated) => ({ state: { waiting: { reason: "CrashLoopBackOff" } }, lastState: { terminated } });
  const limited = { resources: { limits: { memory: "64Mi" } } };
  assert.match(why(looping({ reason: "OOMKilled", exitCode: 137 }), limited), /crashing.*code 137.*limit is 64Mi/);
  assert.match(why(looping({ reason: "Completed", exitCode: 0 })), /even after a success/);
  assert.match(why({ state: { waiting: { reason: "ErrImagePull", message: "no such tag" } } }), /start.*no such tag/);
  assert.match(why({ state: { waiting: { reason: "ContainerCreating" } } }), /not started on w1.*events/);
  assert.match(why({ state: { running: {} } }, { readinessProbe: {} }), /readiness probe/);
  assert.match(why({}, {}, { status: { reason: "Evicted", message: "low on memory" } }), /Evicted: low on memory/);
  assert.match(why({}, {}, { spec: { schedulerName: "other" } }), /scheduler "other"/);
  assert.match(why({}, {}, { metadata: { deletionTimestamp: "t", finalizers: ["a/b"] } }), /finalizers a\/b/);
  assert.equal(why({}, {}, { status: { conditions: [{ type: "Ready", status: "True" }] } }), "");
});
