// A person delays one link between regions, and pauses another. Called by test_console_browser.py:
//   node regions.mjs CHROMIUM URL FOLDER

import { audit, page, session, shot, url } from "./person.mjs";

const row = (name) => page.getByRole("row", { name }).waitFor();
const press = (name) => page.getByRole("button", { name, exact: true }).click();
page.setDefaultTimeout(90_000);

async function look() {
  await page.goto(url);
  await page.getByRole("link", { name: "Regions" }).click();
  await page.getByRole("row", { name: /^Music eventual [^(]* replicating$/ }).nth(5).waitFor();
}

async function delay() {
  // The first arrow's label. By its event: the map is drawn anew every second.
  await page.locator(".flow text").first().dispatchEvent("pointerup");
  await page.getByLabel("One-way delay in milliseconds").fill("60001");
  await press("Set");
  await page.getByRole("dialog").getByText("60000").waitFor();
  await page.getByLabel("One-way delay in milliseconds").fill("200");
  await page.keyboard.press("Enter");
  await row("eu-west-1 and us-east-1 200 ms open");
}

async function pause() {
  await press("Pause us-east-1 and us-west-1");
  await page.locator(".flow").getByText(/^paused, [\d.]+ s$/).first().waitFor();
  await shot("console_regions");
  await audit("regions");
  await page.setViewportSize({ width: 390, height: 840 });
  await page.waitForFunction(() => document.querySelector(".region-map svg").viewBox.baseVal.width < 450);
  await shot("console_regions_narrow");
  await page.setViewportSize({ width: 1280, height: 840 });
  await press("Resume us-east-1 and us-west-1");
  await row(/us-east-1 us-west-1 .* replicating/);
}

await session(look, delay, pause);
