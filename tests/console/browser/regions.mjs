// A user delays one link between regions, pauses another, and works with a replica. Called by test_console_browser.py:
//   node regions.mjs CHROMIUM URL DIRECTORY

import { audit, page, session, shot, url } from "./harness.mjs";

const row = (name) => page.getByRole("row", { name }).waitFor();
const press = (name) => page.getByRole("button", { name, exact: true }).click();
page.setDefaultTimeout(90_000);

async function openRegions() {
  await page.goto(url);
  await page.getByRole("link", { name: "Regions" }).click();
  await page
    .getByRole("row", { name: /^Music eventual [^(]* replicating$/ })
    .nth(5)
    .waitFor();
}

async function delay() {
  // The first arrow's label. The map is redrawn every second, so dispatch the event instead of clicking.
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
  await page
    .locator(".flow")
    .getByText(/^paused, [\d.]+ s$/)
    .first()
    .waitFor();
  await shot("console_regions");
  await audit("regions");
  await page.setViewportSize({ width: 390, height: 840 });
  await page.waitForFunction(() => document.querySelector(".region-map svg").viewBox.baseVal.width < 450);
  await shot("console_regions_narrow");
  await page.setViewportSize({ width: 1280, height: 840 });
  await press("Resume us-east-1 and us-west-1");
  await row(/us-east-1 us-west-1 .* replicating/);
}

async function useAReplica() {
  await page.goto(`${url}#data`);
  await page.getByRole("navigation", { name: "Tables" }).getByLabel("Region").selectOption("eu-west-1");
  await page.getByRole("link", { name: "Music", exact: true }).click();
  await page.getByRole("link", { name: "Settings" }).click();
  await page.getByText(/^arn:aws:dynamodb:eu-west-1:\d+:table\/Music$/).waitFor();
  await page.getByRole("term").getByText("us-west-1").waitFor();
  await shot("console_settings_of_a_replica");
  await page.getByRole("link", { name: "Stream", exact: true }).click();
  await page.getByRole("button", { name: "Read from the start" }).click();
  await page.getByRole("region", { name: "Stream records" }).getByRole("button").last().click();
  await page.getByText('"awsRegion": "eu-west-1"').waitFor();
  await press("Close");
  await press("Empty");
  await page.getByText(/also deleted in us-\w+-1 and us-\w+-1/).waitFor();
  await press("Close");
  // A table of the same name can be opened after a change of region.
  await page.getByRole("link", { name: "Music", exact: true }).click();
  await page.getByRole("navigation", { name: "Tables" }).getByLabel("Region").selectOption("us-west-1");
  await page.getByText("Select a table.").waitFor();
  await page.getByRole("link", { name: "Music", exact: true }).click();
  await page.getByRole("heading", { name: "Music" }).waitFor();
}

await session(openRegions, delay, pause, useAReplica);
