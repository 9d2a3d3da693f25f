import assert from "node:assert/strict";
import { test } from "node:test";

import { changesBetween } from "../web/changes.js";

const entry = (manager, time, spec) => ({ manager, time, operation: "Update", fieldsV1: { "f:spec": spec } });
const version = (spec, ...managedFields) => ({
  metadata: { managedFields, resourceVersion: String(Math.random()) },
  spec,
});
const told = (before, after) =>
  changesBetween(before, after).map(
    (c) => `${c.path} ${JSON.stringify([c.before, c.after])} ${c.managers.map((m) => m.manager)}`,
  );

test("an item of a list is found by its name, and its change is its owner's", () => {
  const helm = entry("helm", "1", { "f:containers": { 'k:{"name":"a"}': { "f:image": {} } } });
  const ci = entry("ci", "2", { "f:containers": { 'k:{"name":"b"}': { "f:image": {} } } });
  const before = version(
    {
      containers: [
        { name: "b", image: "1" },
        { name: "a", image: "1" },
      ],
    },
    helm,
  );
  const after = version(
    {
      containers: [
        { name: "a", image: "1" },
        { name: "b", image: "2" },
      ],
    },
    helm,
    ci,
  );
  assert.deepEqual(told(before, after), ['spec.containers[b].image ["1","2"] ci']);
});

test("a second write within a second is its owner's, and a removal is the writer's", () => {
  const [scaler, other] = [entry("scaler", "1", { "f:replicas": {} }), entry("other", "1", { "f:args": {} })];
  assert.deepEqual(told(version({ replicas: 1 }, scaler, other), version({ replicas: 2 }, scaler, other)), [
    "spec.replicas [1,2] scaler",
  ]);
  const later = entry("other", "2", {});
  assert.deepEqual(told(version({ args: ["a"] }, scaler, other), version({}, scaler, later)), [
    'spec.args [["a"],null] other',
  ]);
});

test("what lies deeper than the bound is compared as a whole", () => {
  const nested = (depth, value) => (depth ? { a: nested(depth - 1, value) } : value);
  const after = (depth) => changesBetween(version(nested(depth, 1)), version(nested(depth, 2)))[0].after;
  assert.deepEqual([after(31), after(32)], [2, { a: 2 }]);
});
