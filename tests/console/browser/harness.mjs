// Shared by all browser scripts: the page, screenshots and the accessibility audit. Arguments: CHROMIUM URL DIRECTORY

import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { createInterface } from "node:readline/promises";
import { chromium } from "playwright-core";

const [executablePath, url, directory] = process.argv.slice(2);
// The default timeout. Scripts wait for effects, never for a fixed time.
const TIMEOUT_MS = 30_000;
const QUIET = [
  "--disable-gpu",
  "--disable-quic",
  "--no-first-run",
  "--disable-background-networking",
  "--disable-component-update",
  "--disable-sync",
];
// Despite those, Chromium looks up its vendor's hosts at every start.
const LOCAL_ONLY = "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE localhost, EXCLUDE 127.0.0.1";

const browser = await chromium.launch({ executablePath, args: [...QUIET, LOCAL_ONLY] });
const page = await browser.newPage({
  viewport: { width: 1280, height: 840 },
  ignoreHTTPSErrors: url.startsWith("https:"),
});
page.setDefaultTimeout(TIMEOUT_MS);
const problems = [];
page.on("pageerror", (error) => problems.push(error.message));
// Status 400 is always expected, because scripts send invalid requests on purpose.
const expectedStatuses = [400];
const expectRefusals = (...statuses) => expectedStatuses.push(...statuses);
const isExpected = (text) => expectedStatuses.some((status) => text.includes(`status of ${status}`));
page.on(
  "console",
  (message) => message.type() === "error" && !isExpected(message.text()) && problems.push(message.text()),
);
// Nothing may be fetched from elsewhere.
page.on("request", (request) => request.url().startsWith(url) || problems.push(request.url()));

const log = (text) => console.log(text);
let input;
// Asks the test to do something, and waits until it has.
async function askTest(text) {
  input ??= createInterface({ input: process.stdin })[Symbol.asyncIterator]();
  log(text);
  await input.next();
}
const screenshot = (name, options) => page.screenshot({ path: `${directory}/${name}.png`, ...options });
// Screenshots for the manual are slow to render, so they are taken only on request.
const shot = (name, options) => process.env.TRIZONE_PICTURES && screenshot(name, options);

// Checks accessibility for screen readers and keyboards: names, roles, contrast and focus order.
async function audit(where) {
  if (!(await page.evaluate(() => "axe" in window)))
    await page.evaluate(`${createRequire(import.meta.url)("axe-core").source}; null`);
  // Results are dimmed while they load and then fade in, so their contrast is too low until the transition has ended.
  await page.waitForFunction(() => !document.querySelector("[aria-busy]") && !document.getAnimations().length);
  // All rules run, but only violations are described in detail.
  const found = await page.evaluate(
    `axe.run({ resultTypes: ["violations"] }).then(({ violations }) => violations.map((rule) => rule.id + ": " + rule.nodes.map((node) => node.html).join(" ")))`,
  );
  assert.deepEqual(found, [], `accessibility of ${where}`);
}

// Fails if anything in the overview or in a dialog is cut off, or needs sideways scrolling, in a narrow window.
async function fitsNarrowWindow(where) {
  const size = page.viewportSize();
  await page.setViewportSize({ ...size, width: 420 });
  await page.locator("#map .narrow").waitFor();
  const clipped = await page.evaluate(() => {
    const all = (selector) => [...document.querySelectorAll(selector)];
    const { right } = document.getElementById("map").getBoundingClientRect();
    return [
      ...all("html, #map, .zone, #view-cluster .scroll, .tile .more, dialog").filter(
        (box) => box.scrollWidth > box.clientWidth,
      ),
      ...all("#map text").filter((text) => text.getBoundingClientRect().right > right),
    ].map((element) => element.textContent.slice(0, 60));
  });
  assert.deepEqual(clipped, [], `clipped in ${where}`);
  await page.setViewportSize(size);
}

async function session(...steps) {
  try {
    for (const step of steps) await step();
    assert.deepEqual(problems, []);
    log("session done");
  } catch (error) {
    await screenshot("failed");
    throw error;
  } finally {
    await browser.close();
    process.stdin.destroy();
  }
}

export { askTest, audit, expectRefusals, fitsNarrowWindow, log, page, session, shot, url };
