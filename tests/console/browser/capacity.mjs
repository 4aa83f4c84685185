// The steps of session.mjs in the Capacity view, with the table Votes from its first request to its deletion.

import assert from "node:assert/strict";
import { askTest, audit, log, page, shot, url } from "./harness.mjs";

const HOT_KEY = "<img src=x>Finale";
const diagnosis = page.getByRole("region", { name: "Diagnosis" });
const see = (text) => page.getByText(text).filter({ visible: true }).first().waitFor();
const firstKey = (list) =>
  page.getByRole("region", { name: list }).locator("tbody tr").first().getByText(HOT_KEY).waitFor();

async function findTheHotKey() {
  await page.getByRole("link", { name: "Capacity" }).click();
  await diagnosis.getByLabel(/^Table/).selectOption("Votes");
  await page.locator('.diagnosis[data-state="idle"]').waitFor();
  await askTest("please vote");
  await diagnosis.getByLabel("Time window").selectOption("5 minutes");
  await page.locator('.diagnosis[data-state="would_throttle"]').waitFor();
  await firstKey("Hottest keys by writes");
  assert.ok(
    await page
      .getByRole("img", { name: /^Writes from/ })
      .locator(".would-throttle")
      .getAttribute("d"),
  );
  assert.equal(await page.locator("#view-capacity img").count(), 0);
  await diagnosis.getByLabel("Global index").selectOption("by-voter");
  await see("Consumption of the index by-voter");
  assert.equal(page.url(), `${url}#capacity/Votes/by-voter`);
  await page.goBack();
  await see("Consumption of Votes");
}

async function beThrottled() {
  await page.getByRole("button", { name: "Turn on for this table" }).press("Enter");
  await see("On for Votes: requests beyond its limits are refused.");
  assert.equal(await page.locator(":focus").textContent(), "Turn off for this table");
  await askTest("please exhaust");
  await see("started with 0 units and gets no more");
  await firstKey("Most throttled keys");
  await page.setViewportSize({ width: 390, height: 800 });
  await page.emulateMedia({ colorScheme: "dark" });
  await shot("console_capacity_narrow", { fullPage: true });
  await audit("capacity, narrow and dark");
  assert.ok(
    await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth),
    "capacity is wider than the window",
  );
  await page.setViewportSize({ width: 1280, height: 840 });
  await page.emulateMedia({ colorScheme: "light" });
  await page.goto(`${url}#data/Votes`);
  await see(/^The request was throttled \(TableReadProvisionedThroughputExceeded on Votes\)/);
}

async function deleteTheTable() {
  await page.goBack();
  // The first change is held back and then fails. The second one must not be dropped in the meantime.
  const held = new Promise((resolve) => page.route("**/api/throttle", resolve, { times: 1 }));
  await page.getByRole("button", { name: "Turn off for this table" }).dblclick();
  await (await held).fulfill({ status: 400, json: { error: "refused" } });
  await see("Off for Votes");
  await askTest("please delete");
  await see("The table Votes does not exist in us-east-1.");
  // A hidden view sends no requests. Four polls of another view take longer than one of its own.
  await page.getByRole("link", { name: "Transactions" }).click();
  const polls = [];
  page.on("request", (request) => request.url().endsWith("/api/keys") && polls.push(request));
  for (let count = 0; count < 4; count++) await page.waitForResponse("**/api/transactions");
  assert.equal(polls.length, 0);
  log("found a hot key and was throttled");
}

export const diagnoseATable = [findTheHotKey, beThrottled, deleteTheTable];
