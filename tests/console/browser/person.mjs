// What the sessions share: a browser, its pictures, the audit of a page, and the end. Arguments: CHROMIUM URL FOLDER

import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { createInterface } from "node:readline/promises";
import { chromium } from "playwright-core";

const [executablePath, url, folder] = process.argv.slice(2);
// Waits for effects, not for time: how long they took is printed.
const EFFECT_MS = 15_000;
const QUIET = ["--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking", "--disable-component-update", "--disable-sync"];
// Despite those, Chromium looks up its vendor's hosts at every start.
const LOCAL_ONLY = "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE localhost, EXCLUDE 127.0.0.1";

const browser = await chromium.launch({ executablePath, args: [...QUIET, LOCAL_ONLY] });
const page = await browser.newPage({ viewport: { width: 1280, height: 840 }, ignoreHTTPSErrors: url.startsWith("https:") });
page.setDefaultTimeout(EFFECT_MS);
const problems = [];
page.on("pageerror", (error) => problems.push(error.message));
// The service's refusal of a wrong item is wanted.
const wanted = [400];
const expectRefusals = (...statuses) => wanted.push(...statuses);
const isWanted = (text) => wanted.some((status) => text.includes(`status of ${status}`));
page.on("console", (message) => message.type() === "error" && !isWanted(message.text()) && problems.push(message.text()));
// Nothing may be fetched from elsewhere.
page.on("request", (request) => request.url().startsWith(url) || problems.push(request.url()));

const say = (text) => console.log(text);
let input;
// Asks the test to do something, and waits until it has.
async function ask(text) {
  input ??= createInterface({ input: process.stdin })[Symbol.asyncIterator]();
  say(text);
  await input.next();
}
const screenshot = (name, options) => page.screenshot({ path: `${folder}/${name}.png`, ...options });
// Screenshots for the manual are slow to render, so they are taken only on request.
const shot = (name, options) => process.env.TRIZONE_PICTURES && screenshot(name, options);

// What a screen reader and a keyboard need: names, roles, contrast, focus order.
async function audit(where) {
  if (!(await page.evaluate(() => "axe" in window))) await page.evaluate(`${createRequire(import.meta.url)("axe-core").source}; null`);
  // Results are dimmed while they load and then fade in, so their contrast is too low until the transition has ended.
  await page.waitForFunction(() => !document.querySelector("[aria-busy]") && !document.getAnimations().length);
  // All rules run, but only violations are described in detail.
  const found = await page.evaluate(`axe.run({ resultTypes: ["violations"] }).then(({ violations }) => violations.map((one) => one.id + ": " + one.nodes.map((node) => node.html).join(" ")))`);
  assert.deepEqual(found, [], `accessibility of ${where}`);
}

async function session(...steps) {
  try {
    for (const step of steps) await step();
    assert.deepEqual(problems, []);
    say("session done");
  } catch (error) {
    await screenshot("failed");
    throw error;
  } finally {
    await browser.close();
    process.stdin.destroy();
  }
}

export { ask, audit, expectRefusals, page, say, session, shot, url };
