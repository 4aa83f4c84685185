// A user looks at the family tree and splits a partition. Called by test_console_browser.py:
// node splits.mjs CHROMIUM URL DIRECTORY PARTITION CHILD

import assert from "node:assert/strict";
import { audit, page, session, shot, url } from "./harness.mjs";

const [partition, child] = process.argv.slice(5);
const tree = page.getByRole("region", { name: "Family tree of partitions" });
const row = (id) => tree.getByRole("row").filter({ has: page.getByRole("rowheader", { name: id, exact: true }) });
const share = async (id) => parseFloat(await row(id).locator(".number").first().textContent());

async function split() {
  await page.goto(url);
  const before = await share(partition);
  await tree.getByRole("button", { name: `Split partition ${partition}`, exact: true }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Split partition" }).click();
  await row(child)
    .getByText(new RegExp(`^Split from ${partition} at .* on request$`))
    .waitFor();
  assert.deepEqual([await share(partition), await share(child)], [before / 2, before / 2]);
  await row(child)
    .getByText(/^[\d.]+ \w*B$/)
    .waitFor();
  await page.getByText(`partition ${partition} was split on request, creating partition ${child}`).first().waitFor();
  await page.evaluate(() => scrollTo(0, 0));
  await shot("console_splits", { clip: await page.locator(".family-panel").boundingBox(), fullPage: true });
}

async function lookOnAPhone() {
  await page.setViewportSize({ width: 390, height: 840 });
  await audit("the family tree");
  assert.ok(await tree.evaluate((element) => element.scrollWidth <= element.clientWidth));
}

await session(split, lookOnAPhone);
