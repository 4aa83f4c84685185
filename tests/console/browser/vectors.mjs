// Browses and searches the table Articles, whose vectors have 1,024 dimensions.

import assert from "node:assert/strict";
import { audit, page, session, shot, url } from "./harness.mjs";

const press = (name) => page.getByRole("button", { name, exact: true }).click();
const open = (name) => page.getByRole("link", { name, exact: true }).click();
const see = (text) => page.getByText(text).first().waitFor();

async function browse() {
  await page.goto(`${url}#data/Articles/settings`);
  await page
    .getByRole("row", { name: "similar v, 1,024 dimensions, euclidean tenant (string) <i>.year (number) all active" })
    .waitFor();
  await shot("console_vector_settings");
  await open("Items");
  await see("…] (1,024 numbers)");
  await shot("console_vector_items");
}

async function search() {
  const vector = page.getByRole("textbox", { name: "Vector" });
  await open("Vector search");
  await page.getByLabel("tenant (string) =").fill("<b>acme");
  await vector.fill("1, 2");
  await press("Search");
  await see("dimension 2 does not match");
  await vector.fill(JSON.stringify([1, ...Array(1023).fill(-0.0123456789)]));
  await press("Search");
  await see(/^6 items · SearchVectors/);
  await shot("console_vector_search");
  await page.getByLabel("<i>.year (number) =").fill("2025");
  await page.getByLabel("TopK").fill("2");
  await press("Search");
  await see(/^2 items/);
  const cells = await page.locator(".results tbody tr > *").allTextContents();
  assert.deepEqual(cells, ["0.00000", "article-4", "2025", "<b>acme", "0.500000", "article-2", "2025", "<b>acme"]);
  await page.setViewportSize({ width: 390, height: 800 });
  await shot("console_vector_search_narrow");
  await audit("the search");
  assert.ok(
    await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth),
    "the search is wider than the window",
  );
  // A result lacks the vector, so saving it unchanged would delete the vector.
  await press("article-4");
  assert.equal(JSON.parse(await page.locator("dialog textarea").inputValue()).v.L.length, 1024);
}

await session(browse, search);
