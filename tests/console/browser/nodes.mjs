// A user watches a cluster with a given number of nodes, on a desktop and on a phone.
// Called by test_console_browser.py: node nodes.mjs CHROMIUM URL DIRECTORY NODES EVENT...

import assert from "node:assert/strict";
import { audit, page, session, shot, url } from "./harness.mjs";

const [nodes, ...events] = process.argv.slice(5);
page.setDefaultTimeout(60_000);

async function seeTheNodes() {
  await page.goto(url);
  await page.waitForFunction((wanted) => document.querySelectorAll(".node").length === wanted, Number(nodes));
  for (const text of events) await page.locator("#events").getByText(text).first().waitFor();
  await page.locator('#top[data-state="up"]').waitFor();
  await page.getByText("Regional router r1, outside every AZ").waitFor();
  assert.equal(await page.getByRole("button", { name: "Kill" }).count(), Number(nodes));
  assert.equal(await page.getByRole("link", { name: "DAX" }).count(), 0);
}

async function checkTheLayout() {
  for (const width of [1280, 390]) {
    await page.setViewportSize({ width, height: 840 });
    await shot(`console_${nodes}_nodes_${width}`, { fullPage: true });
    const tooWide = await page.evaluate(() =>
      [document.documentElement, ...document.querySelectorAll(".zone, .node")]
        .filter((box) => box.scrollWidth > box.clientWidth)
        .map((box) => box.textContent.slice(0, 40)),
    );
    assert.deepEqual(tooWide, [], `overflow at ${width} px`);
  }
  await audit(`${nodes} nodes`);
}

async function findNoTables() {
  await page.getByRole("link", { name: "Capacity" }).click();
  await page.getByText("No tables yet. Create one under Data").waitFor();
}

await session(seeTheNodes, checkTheLayout, findNoTables);
