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
const shoot = (name) => page.screenshot({ path: `${SCREENSHOTS}/${name}.png` });
const leader = async () => JSON.parse(await kubectl("get", "--raw", "/statusz/cluster")).storeLeader;

before(async () => {
  await run(KEELSTONE, "up", "--dir", dir, "--port", "0", "--workers", "2", "--runtime", "process");
  const talk = `while true; do echo "$(date +%T) ${MARKUP}"; sleep 1; done`;
  await kubectl("create", "deployment", "web", "--image", "busybox", "--replicas", "2", "--", "sh", "-c", talk);
  url = await serve(KEELSTONE, "dashboard", "--url");
  browser = await chromium.launch({ executablePath: (await run("which", "chromium-headless-shell")).trim() });
  page = await (await browser.newContext({ viewport: { width: 1200, height: 760 } })).newPage();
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

test("a workload leads to its pods, and their logs follow as text", async () => {
  await open("Deployments");
  await open("web");
  await see("ScalingReplicaSet");
  await see("Running");
  await shoot("workload");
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
  await open("History");
  await see("Created by kubectl-create");
  const change = (manager) => page.locator("section", { hasText: `Changed by ${manager}` }).locator("td");
  assert.deepEqual(await change("bob").allTextContents(), ["spec.replicas", "2", "3"]);
  assert.deepEqual(await change("ann").allTextContents(), ["metadata.annotations.note", "", JSON.stringify(MARKUP)]);
  await page.getByRole("button", { name: "Light / dark" }).click();
  await shoot("history");
  await page.getByRole("button", { name: "Light / dark" }).click();
});

test("the keyboard reaches a row, every kind has a page, and a narrow window needs no scrolling sideways", async () => {
  await open("All kinds");
  await open("namespaces");
  await see("kube-public");
  await page.keyboard.press("/");
  await page.keyboard.type("system");
  await page.keyboard.press("ArrowDown");
  await page.keyboard.press("Enter");
  await page.getByRole("heading", { name: "kube-system" }).waitFor();
  await page.setViewportSize({ width: 380, height: 760 });
  await open("Control plane");
  await see("3 of 3 masters answer");
  assert.ok(
    await page.evaluate(() =>
      [...document.querySelectorAll("html, #content")].every((box) => box.scrollWidth <= box.clientWidth),
    ),
  );
  await shoot("narrow");
  await page.setViewportSize({ width: 1200, height: 760 });
});

test("it has the rights of its kubeconfig, and no more", async () => {
  const limited = `${dir}/limited`;
  writeFileSync(limited, readFileSync(process.env.KUBECONFIG, "utf8").replace("  user:\n", "  user:\n    as: ann\n"));
  await kubectl("create", "rolebinding", "ann", "--clusterrole", "view", "--user", "ann");
  const other = await browser.newPage();
  await other.goto(await serve(KEELSTONE, "dashboard", "--url", "--kubeconfig", limited));
  await see("the ClusterRole system:monitoring allows it", other);
  await other.getByRole("link", { name: "Pods" }).click();
  await see('User "ann" cannot list resource "pods"', other);
  await other.getByLabel("Namespace").fill("default");
  await other.keyboard.press("Enter");
  await see("3 in all", other);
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
  await see("3 in all");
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
  await see(`${PODS + 3} in all`);
  await page.locator(".list").evaluate((box) => box.scrollTo(0, box.scrollHeight));
  await see("p09999");
  assert.ok((await page.locator("tbody tr").count()) < 60);
  await page.getByLabel("Filter").fill("p0123");
  await see(`10 of ${PODS + 3} in all`);
  t.diagnostic(
    `the page's longest task took ${Math.round(await page.evaluate(() => window.longestMs))} ms (0: under 50)`,
  );
});

test("without a quorum the masters are live, and objects are shown as stale", async (t) => {
  await open("Control plane");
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
  await see("All that is shown is stale");
});

test("no script has failed, and nothing was fetched from elsewhere", () => assert.deepEqual(errors, []));
