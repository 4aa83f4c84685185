// A user restores deleted items. Called by test_console_browser.py:
//   node backups.mjs CHROMIUM URL DIRECTORY SECOND

import assert from "node:assert/strict";
import { audit, page, session, shot, url } from "./harness.mjs";

const wantedS = Number(process.argv[5]);
const slider = page.getByRole("slider", { name: "Timeline of Music" });
const restore = page.getByRole("button", { name: "Restore to this time" });
const typed = page.getByLabel("Local time");
const value = async (which) => Number(await slider.getAttribute(`aria-value${which}`));
const done = (table) => page.getByRole("row", { name: `${table} restore Done` }).waitFor();
page.setDefaultTimeout(60_000);

async function pickByMouse() {
  await page.goto(url);
  await page.getByRole("link", { name: "Backups" }).click();
  for (const shape of [".changes", ".picked"]) await slider.locator(shape).first().waitFor({ state: "attached" });
  const lastS = await value("max");
  await slider.click();
  const twice = 2 * (await value("now")) - (await value("min"));
  assert.ok(lastS - 1 <= twice && twice <= (await value("max")) + 1, "the middle of the window");
  await page.mouse.down();
  await page.mouse.move(0, 0);
  await page.mouse.up();
  assert.equal(await value("now"), await value("min"));
}

async function pickByKeyboard() {
  for (let second = await value("min"); second < wantedS; second++) await page.keyboard.press("ArrowRight");
  const shown = await typed.inputValue();
  assert.equal(Date.parse(`${shown}+05:30`), wantedS * 1000);
  await typed.fill("2001-01-01T00:00:01");
  await page.getByText("Select a time within the recovery window.").waitFor();
  assert.ok(await restore.isDisabled());
  await typed.fill(shown);
  await page.waitForResponse("**/api/backups");
  assert.equal(await value("now"), wantedS);
}

async function restoreBoth() {
  await restore.press("Enter");
  const name = page.getByLabel("Name of the new table");
  await name.fill("Music");
  await name.press("Enter");
  await page.getByText(/^TableAlreadyExistsException/).waitFor();
  await name.fill("Music-then");
  await name.press("Enter");
  await page.getByRole("button", { name: "Restore before-cleanup" }).click();
  await page.getByRole("button", { name: "Restore", exact: true }).click();
  await Promise.all(["Music-then", "Music-restored"].map(done));
  await shot("console_backups");
  await audit("backups");
}

// Changes the router's response to what it would be after several weeks, with a damaged archive.
async function seeDamage() {
  const hourMs = 3_600_000;
  await page.route("**/api/backups", async (route) => {
    const json = await (await route.fetch()).json();
    const atMs = wantedS * 1000;
    Object.assign(json.recoveries[0], {
      earliest_ms: atMs - 840 * hourMs,
      missing: [[atMs - 3.5 * hourMs, atMs - hourMs]],
    });
    json.backups[0].damage = "<b>an object</b> is missing";
    await route.fulfill({ json });
  });
  await page.getByText("Damaged: <b>an object</b> is missing").waitFor();
  await page.getByLabel("Show").selectOption("1 day");
  await slider.press("PageDown");
  await page.getByText("This time cannot be restored").waitFor();
  assert.ok(await restore.isDisabled());
  await slider.press("Shift+ArrowRight");
  assert.deepEqual([await value("now"), await restore.isDisabled()], [wantedS - 3540, false]);
  await page.setViewportSize({ width: 400, height: 800 });
  await page.emulateMedia({ colorScheme: "dark" });
  await shot("console_backups_narrow_dark");
  await audit("damage, narrow and dark");
  assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth));
  await page.unrouteAll({ behavior: "ignoreErrors" });
}

await session(pickByMouse, pickByKeyboard, restoreBoth, seeDamage);
