// A user opens the console after several things have gone wrong, on a desktop and on a phone.
// Called by test_console_browser.py: node troubles.mjs CHROMIUM URL DIRECTORY

import assert from "node:assert/strict";
import { audit, page, session, url } from "./harness.mjs";

const directory = process.argv[4];
const problems = page.getByRole("list", { name: "Problems" });
const row = (region, name) =>
  page.getByRole("region", { name: region, exact: true }).getByRole("row", { name }).first().waitFor();
const TIME = /\d{4}-\d\d-\d\d \d\d:\d\d:\d\d/.source;
page.setDefaultTimeout(60_000);

async function seeWhatHappenedBefore() {
  await page.goto(url);
  await page.locator("#events").getByText("n3 is down: no connection").waitFor();
  await page
    .locator(".node")
    .getByText(/^down since [\d: -]+: no connection$/)
    .waitFor();
  await page.getByText("Fault injection is off. To turn it on").waitFor();
  // The requests were made before the page was opened.
  assert.match(
    await page
      .locator(".tile", { has: page.getByRole("heading", { name: "Requests" }) })
      .locator(".peaks")
      .textContent(),
    /^peak: requests\s[\d.,]+\/s/,
  );
}

async function readTheHeader() {
  await page.getByRole("heading", { level: 1 }).getByText("us-east-1").waitFor();
  for (const text of [
    /^trigger broken on Music is failing$/,
    /^import of Absent failed at /,
    /^region us-west-1 is lost/,
  ]) {
    await problems.getByRole("link", { name: text }).waitFor();
  }
  await page.locator("#headline").getByText("n3 is down").waitFor();
  assert.equal(await page.locator("#top").getAttribute("data-state"), "bad");
}

const VIEWS = {
  cluster: async () => {},
  "data/Music": () => page.getByRole("region", { name: "Items" }).waitFor(),
  requests: () => page.getByText("this router keeps no request log, because fault injection is off").waitFor(),
  "capacity/Locked": () => page.getByText(/^The keys cannot be shown\. .*DisabledException/).waitFor(),
  async transactions() {
    await row("Recently ended", /committed Music/);
    assert.equal(
      await page.getByRole("region", { name: "Recently ended" }).getByRole("row").count(),
      2,
      "the heading and the user's transaction",
    );
  },
  async streams() {
    await row("Triggers", /Music broken Failing/);
    await row("Streams", /no consumer reads 1 of the 2 open shards of Skipped/);
  },
  async backups() {
    await row("Restores, exports and imports", new RegExp(`Music export Done ${TIME} ${TIME}`));
    await row("Restores, exports and imports", /Absent import Failed/);
    await page.getByRole("button", { name: "Restore nightly" }).waitFor();
  },
  regions: () => row("Links", /down: us-west-1 is lost/),
  async encryption() {
    await problems.getByRole("link", { name: "table Locked in us-east-1 is inaccessible" }).waitFor();
    await row(
      "Encrypted tables",
      /Locked us-east-1 Encrypted arn:aws:kms:\S+ INACCESSIBLE_ENCRYPTION_CREDENTIALS DisabledException/,
    );
    await row("Root key", /root\.key Tables that request it built-in/);
  },
};

// Only tables of items and of numbers may scroll sideways.
const cutOff = () =>
  [...document.querySelectorAll(".top *, .stacks tbody *, .region-map .region, .panel-head *, .builder *, .node *")]
    .filter((element) => element.getBoundingClientRect().right > innerWidth)
    .map((element) => element.outerHTML);

async function lookAtEveryView(width) {
  await page.setViewportSize({ width, height: 840 });
  for (const [view, isReady] of Object.entries(VIEWS)) {
    await page.evaluate((hash) => (location.hash = hash), view);
    await isReady();
    if (view === "regions") await page.waitForResponse("**/api/regions");
    if (process.env.TRIZONE_PICTURES)
      await page.screenshot({ path: `${directory}/troubles-${view.split("/")[0]}-${width}.png`, fullPage: true });
    assert.deepEqual(await page.evaluate(cutOff), [], `${view} at ${width} pixels`);
    assert.ok(
      await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth),
      `${view} is wider than ${width} pixels`,
    );
    if (["streams", "encryption"].includes(view)) await audit(`${view} at ${width} pixels`);
  }
}

await session(
  seeWhatHappenedBefore,
  readTheHeader,
  () => lookAtEveryView(1280),
  () => lookAtEveryView(390),
);
