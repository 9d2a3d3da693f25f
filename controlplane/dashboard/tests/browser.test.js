// The dashboard in Chromium, on a cluster of `keelstone up`. `make e2e-dashboard` runs it in a network of its own, with the
// program in $KEELSTONE and kubectl on the PATH. The screenshots go to $SCREENSHOTS.

import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { after, before, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";

import { chromium } from "playwright-core";

import { CHANGES_MAX, PAGES_MAX } from "../web/history.js";
import { PAGE_ROWS } from "../web/list.js";
import { LINES_MAX } from "../web/logs.js";
import { ROWS_MAX } from "../web/trouble.js";

const { KEELSTONE, SCREENSHOTS } = process.env;
const MARKUP = "<img src=x onerror=alert(1)>";
const PODS = 10_000;
const dir = mkdtempSync(`${tmpdir()}/keelstone-`);
process.env.KUBECONFIG = `${dir}/kubeconfig`;
const run = async (program, ...words) => (await promisify(execFile)(program, words)).stdout;
const kubectl = (...words) => run("kubectl", ...words);
const children = [];
const errors = [];
let browser, page, url;

/** Starts a program that serves, and returns its first line. */
async function serve(program, ...words) {
  children.push(spawn(program, words, { stdio: ["ignore", "pipe", "ignore"] }));
  return String(await once(children.at(-1).stdout, "data")).trim();
}

const see = (text, within = page) => within.getByText(text).first().waitFor();
const open = (name) => page.getByRole("link", { name, exact: true }).first().click();
const openTab = (name) => page.locator(".tabs").getByRole("link", { name }).click();
const shoot = (name) => page.screenshot({ path: `${SCREENSHOTS}/${name}.png` });
const choose = (label, option) => page.getByLabel(label, { exact: true }).selectOption(option);
const press = (name, within = page) => within.getByRole("button", { name, exact: true }).first().click();
const column = (name) => page.locator(`td[data-column="${name}"]`).allTextContents();
const apply = (object) => {
  writeFileSync(`${dir}/object.json`, JSON.stringify({ apiVersion: "v1", ...object }));
  return kubectl("apply", "-n", "shop", "-f", `${dir}/object.json`);
};
const leader = async () => JSON.parse(await kubectl("get", "--raw", "/statusz/cluster")).storeLeader;

/** Takes screenshots in both themes and at three widths, and checks that nothing is cut or needs scrolling sideways. */
async function fits(name) {
  for (const [width, colorScheme] of [
    [390, "dark"],
    [390, "light"],
    [1100, "dark"],
    [1200, "light"],
  ]) {
    await page.setViewportSize({ width, height: 800 });
    await page.emulateMedia({ colorScheme });
    // The time line is drawn with the next poll.
    await sleep(500);
    await shoot(`${name}-${width}-${colorScheme}`);
    const cut = await page.evaluate(() =>
      [...document.querySelectorAll("html, #content, .card, td")]
        .filter((box) => box.scrollWidth > box.clientWidth)
        .map((box) => box.textContent),
    );
    assert.deepEqual(cut, [], `${name} at ${width} px`);
  }
}

/** Copies the command of a change, and runs it. */
async function undo(change) {
  await press("Copy", change);
  await see("Copied", change);
  const command = await page.evaluate(() => navigator.clipboard.readText());
  await run("sh", "-c", `${command.replace("keelstone", '"$KEELSTONE"')} --yes`);
  return command;
}

before(async () => {
  await run(KEELSTONE, "up", "--dir", dir, "--port", "0", "--workers", "2", "--runtime", "process");
  const talk = `while true; do echo "$(date +%T) ${MARKUP}"; sleep 1; done`;
  await kubectl("create", "deployment", "web", "--image", "busybox", "--replicas", "2", "--", "sh", "-c", talk);
  url = await serve(KEELSTONE, "dashboard", "--url");
  browser = await chromium.launch({ executablePath: (await run("which", "chromium-headless-shell")).trim() });
  const permissions = ["clipboard-read", "clipboard-write"];
  page = await (await browser.newContext({ viewport: { width: 1200, height: 800 }, permissions })).newPage();
  page.on("pageerror", (error) => errors.push(error.message));
  page.on("dialog", (dialog) => errors.push(`a dialog: ${dialog.message()}`));
  page.on("console", (line) => /Content Security|Trusted/.test(line.text()) && errors.push(line.text()));
  page.on("request", (request) => /^(data:|http:\/\/127.0.0.1:)/.test(request.url()) || errors.push(request.url()));
  await page.goto(url);
});

after(async () => {
  await browser?.close();
  children.forEach((child) => child.kill());
  await run(KEELSTONE, "down", "--dir", dir);
  rmSync(dir, { recursive: true });
});

test("a fail-over is seen, with who took over and what to do", async (t) => {
  await see("3 of 3 masters answer, 1 may fail");
  assert.ok(!page.url().includes("secret"));
  // For the screenshot: the time line fills in a minute.
  await sleep(45_000);
  const lost = await leader();
  const begun = Date.now();
  await run(KEELSTONE, "kill", "--dir", dir, lost);
  await see(`${lost} does not answer; one more failure stops the cluster`);
  t.diagnostic(`a killed master was shown after ${Date.now() - begun} ms`);
  await see(new RegExp(`m\\d took over the store from ${lost}`));
  await see(`keelstone up --dir ${dir}`);
  await sleep(15_000);
  await shoot("fail-over");
  await run(KEELSTONE, "up", "--dir", dir);
  await see(`${lost} is back`);
});

test("a failed poll is unknown, and no outage", async () => {
  const outages = () => page.locator(".timeline .outage").count();
  await page.reload();
  await see("masters answer");
  await page.route("**/status", (route) => route.abort());
  await page.locator(".timeline .unknown").waitFor();
  await see("Control plane unknown");
  await fits("unknown");
  assert.deepEqual([await outages(), await page.locator(".note.bad:visible").count()], [0, 0]);
  await page.unroute("**/status");
  await see("Control plane healthy");
});

test("a workload leads to its pods, and their logs follow as text", async () => {
  await open("Deployments");
  await open("web");
  await see("ScalingReplicaSet");
  await see("Running");
  await fits("workload");
  await page.getByRole("link", { name: /^web-/ }).first().click();
  await open("Logs");
  await see(MARKUP);
  const lines = async () => (await page.locator("pre").textContent()).split("\n").length;
  for (const first = await lines(); (await lines()) < first + 2;) await sleep(200);
  assert.equal(await page.locator("main img").count(), 0);
});

test("the YAML follows its object, and the history says who changed which field", async () => {
  await open("Deployments");
  await open("web");
  await open("YAML");
  await see("replicas: 2");
  await kubectl("annotate", "deployment", "web", `note=${MARKUP}`, "--field-manager", "ann");
  await see(`note: ${MARKUP}`);
  await kubectl("patch", "deployment", "web", "-p", '{"spec": {"replicas": 3}}', "--field-manager", "bob");
  await kubectl("rollout", "status", "deployment", "web");
  await openTab("History");
  const change = (manager) => page.locator("details", { hasText: `by ${manager}` });
  await see("spec.template.spec.containers[busybox].image", change("kubectl-create"));
  const cells = (manager) => change(manager).locator("td").allTextContents();
  assert.deepEqual(await cells("bob"), ["spec.replicas", "2", "3"]);
  assert.deepEqual(await cells("ann"), ["metadata.annotations.note", "", JSON.stringify(MARKUP)]);
  const listed = (await run(KEELSTONE, "history", "deployment/web", "-o", "json")).trim().split("\n");
  assert.deepEqual(
    (await page.locator("summary time").allTextContents()).map((text) => Number(text.split(" ").at(-1))),
    listed.map((line) => JSON.parse(line).revision),
  );
  await fits("history");
  assert.match(await undo(change("bob")), /^keelstone undo deployment.apps\/web -n default --to \d+$/);
  await open("YAML");
  await see("replicas: 2");
  await see(`note: ${MARKUP}`);
});

test("the first page shows workloads in trouble, and a pod's page says why", async () => {
  await open("Cluster");
  await see("Nothing is in trouble");
  await kubectl("create", "namespace", "shop");
  const crash = String.raw`printf '\033[31mFATAL\033[0m no database\nbye\n'; exit 3`;
  await kubectl("create", "deployment", "checkout", "-n", "shop", "--image", "busybox", "--", "sh", "-c", crash);
  const containers = [{ name: "c", image: "busybox", resources: { requests: { cpu: "1000" } } }];
  await apply({ kind: "Pod", metadata: { name: "huge" }, spec: { containers } });
  await see("Deployment checkout");
  await see("CrashLoopBackOff");
  await fits("trouble");
  await open("Pod huge");
  await see("Insufficient cpu", page.locator(".note"));
  await fits("pending");
  await page.goBack();
  await page.getByRole("link", { name: /^Pod checkout-/ }).click();
  await see(/keeps crashing.*exit code 3/);
  await page.getByRole("link", { name: /^w\d$/ }).waitFor();
  await page.getByRole("link", { name: /^ReplicaSet checkout-/ }).waitFor();
  await fits("crash");
  await open("See its log.");
  await see("FATAL", page.locator("pre .bad"));
  await page.getByLabel("Search").fill("fatal no");
  assert.equal((await page.locator("pre").innerText()).trim(), "FATAL no database");
  await fits("log");
});

test("a log keeps only its newest lines", async () => {
  const body = Array.from({ length: LINES_MAX + 1 }, (_, line) => line).join("\n");
  await page.route("**/log?*", (route) => route.fulfill({ body }));
  await page.getByLabel("Search").fill("");
  await press("Reload");
  await see(String(LINES_MAX), page.locator("pre"));
  assert.equal((await page.locator("pre").textContent()).trim(), body.slice("0\n".length));
  await page.unroute("**/log?*");
});

test("columns fit and sort, and links keep the namespace", async () => {
  // The runtime `process` measures nodes, but no pods.
  const containers = Array(2).fill({ usage: { cpu: "1500000n", memory: "2048Ki" } });
  const items = [{ metadata: { namespace: "shop", name: "huge" }, containers }];
  await page.route("**/metrics.k8s.io/v1beta1/pods?*", (route) => route.fulfill({ json: { items } }));
  await open("Pods");
  await see("4 in all");
  await press("Status");
  assert.deepEqual((await column("Status")).slice(1), ["Pending", "Running", "Running"]);
  await press("Status");
  assert.deepEqual((await column("Status")).slice(0, 3), ["Running", "Running", "Pending"]);
  await see("4Mi");
  assert.deepEqual(await column("CPU"), ["", "", "3m", ""]);
  await fits("pods");
  await choose("Namespace", "shop");
  await see("2 in all");
  await open("Events");
  await see("Insufficient cpu");
  await fits("events");
  await open("Nodes");
  await see(/^\d+Mi$/);
  await open("w1");
  await see("Condition");
  await fits("node");
  await open("Deployments");
  await see("checkout");
  assert.deepEqual(await column("Name"), ["checkout"]);
});

test("a Secret's values are masked until they are asked for", async () => {
  const [old, now] = ["first-password", "second-password"].map(btoa);
  const secret = (value) => ({
    kind: "Secret",
    metadata: { name: "db" },
    data: { a: value, ["k".repeat(200)]: value },
  });
  await apply(secret(old));
  await apply(secret(now));
  await open("All kinds");
  await open("secrets");
  await open("db");
  for (const [tab, text] of [
    ["Overview", "Opaque"],
    ["History", "*** (after)"],
    ["YAML", "a: '***'"],
  ]) {
    await openTab(tab);
    await see(text);
    assert.doesNotMatch(await page.content(), new RegExp(`${old}|${now}`), tab);
  }
  await see("name: db");
  await fits("secret");
  await page.getByLabel("Show values").check();
  await see(`a: ${now}`);
});

test("a deleted namespace is listed with its objects, and the copied command brings it back", async () => {
  await kubectl("delete", "namespace", "shop");
  await see("The object has been deleted");
  await open("Overview");
  await see("The object does not exist");
  await see("keelstone undo secret/db -n shop --to");
  await open("History");
  await choose("Show", "Deleted objects");
  await page.waitForFunction(() => !document.querySelector("summary .good"));
  const expand = async (name) => {
    const change = page.locator("details", { has: page.getByRole("link", { name }) });
    await change.locator("strong").click();
    return change;
  };
  await see(/Managed by ReplicaSet checkout-/, await expand(/^pod\/checkout-/));
  await see("the cluster", await expand("configmap/kube-root-ca.crt"));
  await press("Reload");
  const namespace = await expand("namespace/shop");
  await see("To restore it", namespace);
  await fits("deleted");
  assert.match(await undo(namespace), /^keelstone undo namespace\/shop --to \d+$/);
  assert.match(await kubectl("get", "deployments,secrets", "-n", "shop"), /checkout.*secret\/db/s);
  await kubectl("delete", "namespace", "shop");
  await choose("Namespace", "All namespaces");
});

test("a long history is read in bounded steps, and a missing one is explained", async () => {
  await open("Cluster");
  await see("Workloads in");
  let requests = 0;
  const item = { time: "2026-01-31T13:05:00Z", group: "", resource: "pods", action: "unreadable", authors: [] };
  await page.route("**/history/changes?*", (route) => {
    const items = ++requests > PAGES_MAX ? Array(CHANGES_MAX + 1).fill(item) : [];
    const next = items.length ? undefined : { ...item, revision: 1000 - requests };
    return route.fulfill({ json: { items, next, gap: requests === 2 ? [5, 9] : undefined } });
  });
  await open("History");
  await see("Read back to");
  await see("lacks revisions 5 to 9");
  assert.equal(requests, PAGES_MAX);
  for (const count of [CHANGES_MAX, CHANGES_MAX + 1]) {
    await press("Older changes");
    await page
      .locator("details")
      .nth(count - 1)
      .waitFor();
    assert.equal(await page.locator("details").count(), count);
  }
  await page.route("**/history/changes?*", (route) => route.fulfill({ status: 404, body: "404 page not found" }));
  await choose("Period", "All time");
  await see("0.3.0 or later");
  await page.unroute("**/history/changes?*");
});

test("the keyboard reaches a row, every kind has a page, and a narrow window shows the current one", async () => {
  await open("All kinds");
  await open("namespaces");
  await see("kube-public", page.locator("main"));
  await page.keyboard.press("/");
  await page.keyboard.type("system");
  await page.keyboard.press("ArrowDown");
  await page.keyboard.press("Enter");
  await page.getByRole("heading", { name: "kube-system" }).waitFor();
  await page.setViewportSize({ width: 390, height: 800 });
  await page.waitForFunction(() => document.querySelector("nav [aria-current]").getBoundingClientRect().right <= 390);
  await page.setViewportSize({ width: 1200, height: 800 });
});

test("a user of one namespace lands on no error, and has no more rights than the kubeconfig", async () => {
  const limited = `${dir}/limited`;
  writeFileSync(limited, readFileSync(process.env.KUBECONFIG, "utf8").replace("  user:\n", "  user:\n    as: ann\n"));
  await kubectl("create", "namespace", "team");
  await kubectl("config", "set-context", "--current", "--namespace", "team", "--kubeconfig", limited);
  const allow = (role) => kubectl("create", "rolebinding", role, "-n", "team", "--clusterrole", role, "--user", "ann");
  await allow("view");
  await kubectl("create", "configmap", "old", "-n", "team");
  await kubectl("delete", "configmap", "old", "-n", "team");
  const other = await browser.newPage();
  await other.goto(await serve(KEELSTONE, "dashboard", "--url", "--kubeconfig", limited));
  for (const text of ["Workloads in team", "Nothing is in trouble", "system:monitoring"]) await see(text, other);
  assert.equal(await other.locator(".note:visible").count(), 0);
  await other.screenshot({ path: `${SCREENSHOTS}/one-namespace.png` });
  await other.getByRole("link", { name: "History" }).click();
  await see("needs the ClusterRole keelstone:history", other);
  await allow("keelstone:history");
  await other.getByLabel("Show").selectOption("Deleted objects");
  await other.getByText("deleted", { exact: true }).click();
  await see(new RegExp(`undo configmap/old -n team --to \\d+ --kubeconfig ${limited}$`), other);
  await other.getByRole("link", { name: "Pods" }).click();
  await see("0 in all", other);
  await other.getByLabel("Namespace").fill("default");
  await other.keyboard.press("Enter");
  await see('User "ann" cannot list resource "pods"', other);
  await other.close();
});

test("another site in the same browser reaches nothing", async () => {
  const site = createServer((_, response) => response.end("<!doctype html>")).listen(0, "127.0.0.1");
  await once(site, "listening");
  const other = await page.context().newPage();
  await other.goto(`http://127.0.0.1:${site.address().port}/`);
  const [origin, secret] = url.split("/#secret=");
  const outcomes = await other.evaluate(
    async ([origin, secret]) => {
      const outcome = (promise) =>
        promise.then(
          () => "reached",
          () => "refused",
        );
      const frame = document.body.appendChild(Object.assign(document.createElement("iframe"), { src: origin }));
      await new Promise((loaded) => (frame.onload = loaded));
      return [
        localStorage.length,
        await outcome(fetch(`${origin}/status`)),
        await outcome(fetch(`${origin}/status`, { mode: "no-cors" })),
        await outcome(fetch(`${origin}/status`, { headers: { "x-keelstone-secret": secret } })),
      ];
    },
    [origin, secret],
  );
  assert.deepEqual(outcomes, [0, "refused", "refused", "refused"]);
  assert.equal(await other.frames()[1].locator("nav").count(), 0);
  await other.close();
  site.close();
});

test(`${PODS} pods stay fluid while they arrive`, async (t) => {
  await kubectl("create", "namespace", "many");
  await open("Pods");
  await see("2 in all");
  await page.evaluate(() => {
    window.longestMs = 0;
    const note = (list) =>
      list.getEntries().forEach(({ duration }) => (window.longestMs = Math.max(window.longestMs, duration)));
    new PerformanceObserver(note).observe({ entryTypes: ["longtask"] });
  });
  const proxy = (await serve("kubectl", "proxy", "--port", "0")).split(" ").at(-1);
  const spec = { schedulerName: "none", automountServiceAccountToken: false, containers: [{ name: "c", image: "i" }] };
  const create = async (first) => {
    for (let n = first; n < PODS; n += 20) {
      const body = JSON.stringify({ metadata: { name: `p${String(n).padStart(5, "0")}` }, spec });
      const response = await fetch(`http://${proxy}/api/v1/namespaces/many/pods`, {
        method: "POST",
        body,
        headers: { "content-type": "application/json" },
      });
      assert.equal(response.status, 201, await response.text());
    }
  };
  await Promise.all(Array.from({ length: 20 }, (_, first) => create(first)));
  await see(`${PODS + 2} in all`);
  await press("Next");
  await see(`Rows ${PAGE_ROWS + 1} to ${2 * PAGE_ROWS}`);
  await press("Name");
  await press("Name");
  await see("p09999");
  assert.equal(await page.locator("tbody tr").count(), PAGE_ROWS);
  await page.getByLabel("Filter").fill("p0123");
  await see(`10 of ${PODS + 2} in all`);
  await open("Cluster");
  await see(`Pods: ${PODS - ROWS_MAX} more`);
  t.diagnostic(
    `the page's longest task took ${Math.round(await page.evaluate(() => window.longestMs))} ms (0: under 50)`,
  );
});

test("without a quorum the masters are live, and objects are shown as stale", async (t) => {
  await open("Cluster");
  await see("3 of 3 masters answer");
  const begun = Date.now();
  await run(KEELSTONE, "kill", "--dir", dir, "--stop", "m1", "m2");
  await see("m3 cannot reach a quorum");
  t.diagnostic(`two frozen masters were shown after ${Date.now() - begun} ms`);
  await sleep(5000);
  await shoot("no-quorum");
  await open("Deployments");
  await see("web");
  await see("all other objects are stale");
  await run(KEELSTONE, "kill", "--dir", dir, "m1", "m2", "m3");
  await see("What is shown may be stale");
});

test("no script has failed, and nothing was fetched from elsewhere", () => assert.deepEqual(errors, []));
