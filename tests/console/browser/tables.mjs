// The steps of session.mjs that work with the table Orders, from its settings to its deletion.

import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { askTest, audit, log, page, shot, url } from "./harness.mjs";

const press = (name) => page.getByRole("button", { name, exact: true }).click();
const open = (name) => page.getByRole("link", { name, exact: true }).click();
const see = (text) => page.getByText(text).first().waitFor();
const dialog = page.getByRole("dialog");
const records = page.getByRole("region", { name: "Stream records" }).locator("tbody tr");
const TOTAL = `-7.${"1".repeat(30)}`;

async function check(name) {
  await shot(`console_${name}`);
  await page.setViewportSize({ width: 390, height: 800 });
  await shot(`console_${name}_narrow`);
  await audit(name);
  const fits = () =>
    [document.documentElement, ...document.querySelectorAll("dialog")].every(
      (box) => box.scrollWidth <= box.clientWidth,
    );
  assert.ok(await page.evaluate(fits), `${name} is wider than the window`);
  await page.setViewportSize({ width: 1280, height: 840 });
}

async function download(format) {
  await press("Download");
  await dialog.getByLabel("Format").selectOption(format);
  await shot("console_download");
  const [file] = await Promise.all([
    page.waitForEvent("download"),
    dialog.getByRole("button", { name: "Download" }).click(),
  ]);
  await page.locator("dialog").waitFor({ state: "detached" });
  return {
    name: file.suggestedFilename(),
    lines: (await readFile(await file.path(), "utf8")).trimEnd().split(/\r?\n/),
  };
}

async function runStatement(text) {
  await page.getByLabel("Statement").fill(text);
  await page.keyboard.press("Control+Enter");
}

async function confirm(action) {
  await press(action);
  await page.getByLabel("Type Orders to confirm").fill("Orders");
  await page.keyboard.press("Enter");
}

async function readSettings() {
  await page.goto(`${url}#data/Orders/settings`);
  await see("enabled, attribute <i>ttl");
  await see("checkout");
  await page
    .getByRole("row", { name: /by-customer global customer \(string\) none keys only on demand active/ })
    .waitFor();
  await check("settings");
}

async function downloadAScan() {
  await open("Items");
  await see(/^25 items · Scan/);
  const { name, lines } = await download("CSV");
  assert.deepEqual([name, lines.length, lines[0]], ["Orders.csv", 226, "\ufeffid,customer,total,(trizone)"]);
  assert.ok(lines.includes(`order-7,'=1+1,${TOTAL},`));
}

async function runStatements() {
  await open("PartiQL");
  await runStatement("SELEKT 1");
  await see(/^ValidationException: Statement wasn't well formed/);
  await runStatement("SELECT id, total FROM Orders");
  await page.getByRole("button", { name: "Next page" }).press("Enter");
  await page.getByRole("button", { name: "First page" }).waitFor();
  assert.equal(await page.locator(":focus").textContent(), "Next page");
  await check("partiql");
  const items = (await download("JSON")).lines.map((line) => JSON.parse(line).Item);
  assert.equal(new Set(items.map((item) => item.id.S)).size, 225);
  assert.equal(items.find((item) => item.id.S === "order-7").total.N, TOTAL);
  // Neither a download nor a visit to another tab runs a write again.
  await runStatement(
    "UPDATE Orders SET total = total + 1 SET \"constructor\" = 1 WHERE id = 'order-0' RETURNING ALL NEW *",
  );
  await see(/^Statement succeeded/);
  await download("JSON");
  await open("Settings");
  await see("checkout");
  await open("PartiQL");
  await page.getByLabel("Consistency").selectOption("strong");
  await runStatement("SELECT * FROM Orders WHERE id IN ['order-0', 'order-1']");
  await see(/^2 items/);
  await see(`0.${"8".repeat(29)}9`);
}

async function watchTheStream() {
  await open("Stream");
  await press("Enable stream");
  await press("Enable");
  await see(/^Watching · 0 records/);
  await askTest("please put first");
  await see(/^Watching · 1 record /);
  await askTest("please roll over");
  await askTest("please put second");
  await records.getByText("id: second").waitFor();
  assert.deepEqual(await records.locator("td:last-child").allTextContents(), ["note: <b>new</b>", "note: <b>new</b>"]);
  await check("stream");
}

async function hitDeletionProtection() {
  await confirm("Delete");
  await see("ValidationException: Resource cannot be deleted as it is currently protected against deletion.");
  await page.getByLabel("Type Orders to confirm").fill("Music");
  assert.ok(await page.getByRole("button", { name: "Delete table" }).isDisabled());
  await check("delete");
  await press("Close");
  await confirm("Empty");
  await see("Orders cannot be emptied");
  await press("Close");
  await askTest("please unprotect");
}

async function backUp() {
  await press("Back up");
  await page.getByLabel("Name of the backup").fill("before-emptying");
  await page.keyboard.press("Enter");
  await page.getByRole("status").getByRole("link", { name: "Backups" }).click();
  await page.getByRole("row", { name: /^before-emptying Orders AVAILABLE/ }).waitFor();
  await page.goBack();
}

async function emptyAndStop() {
  // The second batch is held back until Stop has been pressed.
  const held = new Promise((resolve) => {
    let batches = 0;
    page.route("**/BatchWriteItem", (route) => (++batches === 2 ? resolve(route) : route.continue()));
  });
  await open("Items");
  await confirm("Empty");
  const route = await held;
  await see("Deleted 25 items so far.");
  await shot("console_empty");
  await page.keyboard.press("Enter");
  await route.continue();
  await see("Stopped emptying Orders after deleting 50 items.");
  await page.unrouteAll();
  // The Stream tab has been hidden for a while, so it does not poll. It catches up when it is shown again.
  const polls = [];
  page.on("request", (request) => request.url().endsWith("/GetRecords") && polls.push(request));
  await confirm("Empty");
  await see("Emptied Orders: deleted 177 items.");
  assert.equal(polls.length, 0);
  await open("Stream");
  await see(/^Watching · 229 records .* showing the newest 200/);
  assert.equal(await records.count(), 200);
}

async function deleteTheTable() {
  await confirm("Delete");
  await see("Deleted Orders.");
  assert.equal(await page.getByRole("link", { name: "Orders", exact: true }).count(), 0);
  log("queried, watched, backed up, emptied and deleted a table");
}

export const workWithATable = [
  readSettings,
  downloadAScan,
  runStatements,
  watchTheStream,
  hitDeletionProtection,
  backUp,
  emptyAndStop,
  deleteTheTable,
];
