// A user's session at the console, in a real browser. Called by test_console_browser.py:
//   node session.mjs CHROMIUM URL DIRECTORY
// Prints a line for each step. The test writes a line to standard input when it has carried out a request.

import assert from "node:assert/strict";
import { diagnoseATable } from "./capacity.mjs";
import { askTest, audit, expectRefusals, fitsNarrowWindow, log, page, session, shot, url } from "./harness.mjs";
import { watchRequests } from "./requests.mjs";
import { workWithATable } from "./tables.mjs";

const leaderOf = (partition) => page.locator(`[data-partition="${partition}"] .leader`);
const buttonsOf = (name) => page.getByRole("group", { name: `Faults for ${name}` });
const RESTART = { timeout: 45_000 };
const press = (name) => page.getByRole("button", { name, exact: true }).click();
const activeFaults = page.getByRole("list", { name: "Active faults" });
const headline = page.locator("#headline");
const link = (text) => page.locator("#map .link", { hasText: text });
const summary = page.locator("#summary");
const tile = (name) => page.locator(".tile", { has: page.getByRole("heading", { name }) });

async function waitFor(what, check) {
  const began = performance.now();
  await page.waitForFunction(check.run, check.argument, { polling: 20 });
  const tookMs = Math.round(performance.now() - began);
  log(`${what}: ${tookMs} ms`);
  return tookMs;
}

async function seeAHealthyCluster() {
  await page.goto(url);
  await summary
    .getByText("3 of 3 nodes up, 2 of 2 routers serving, 6 of 6 partitions have a leader, catalog led by n")
    .waitFor();
  await tile("Staleness").getByText("all followers up to date").waitFor();
  // The count includes elections from before the page was opened: each of the seven groups has elected a leader.
  assert.ok(Number(await tile("Elections").locator("strong").textContent()) >= 7);
  // Longer than any wait, so that only "Heal all" can end a fault in time.
  await page.getByLabel("Heal after").selectOption("60");
  await press("Start load");
  await page.getByRole("link", { name: "Requests", exact: true }).click();
  await page.locator("#view-requests").getByText("trizone-console-load").first().waitFor();
  await page.getByRole("link", { name: "Cluster", exact: true }).click();
  // The test's own client sends fewer than 20 requests per second.
  await tile("Requests")
    .locator("strong")
    .getByText(/^([3-9]\d|\d{3})[\d.]*\/s$/)
    .waitFor();
  assert.equal(
    await page
      .locator(".tile time")
      .getByText(/^\d\d:\d\d:\d\d$/)
      .count(),
    12,
  );
  // For the screenshot in the README, let the charts fill with most of a minute of traffic.
  if (process.env.TRIZONE_PICTURES) await page.waitForTimeout(40_000);
  await tile("Staleness").getByText("all followers up to date").waitFor();
  await shot("console_cluster");
}

async function killALeader() {
  const victim = await leaderOf(1).getAttribute("data-node");
  const before = await leaderOf(1).boundingBox();
  await buttonsOf(victim).getByRole("button", { name: "Kill" }).click();
  await waitFor("seen down after", {
    run: (id) =>
      [...document.querySelectorAll(".node")].some(
        (node) => node.dataset.state === "down" && node.querySelector("h4").textContent === id,
      ),
    argument: victim,
  });
  await waitFor("another leader after", {
    run: (id) => ![id, ""].includes(document.querySelector('[data-partition="1"] .leader').dataset.node),
    argument: victim,
  });
  await page.waitForFunction(
    (x) => Math.abs(document.querySelector('[data-partition="1"] .leader').getBoundingClientRect().x - x) > 50,
    before.x,
  );
  await activeFaults
    .getByText(new RegExp(`${victim} .*\\(until healed\\)The chaos run or test that owns this cluster`))
    .waitFor();
  await press("Heal all");
  await page
    .getByRole("alert")
    .getByText(new RegExp(`^Could not heal .*${victim}.*The chaos run or test`))
    .waitFor();
  await askTest(`killed ${victim}`);
  await page.getByRole("button", { name: `Restart ${victim}` }).click();
  await summary.getByText("3 of 3 nodes up").waitFor(RESTART);
}

async function inject(values) {
  const form = page.getByRole("dialog");
  for (const [name, value] of Object.entries(values)) {
    const control = name === "fault" ? form.getByRole("combobox").first() : form.locator(`[name="${name}"]`);
    await ((await control.evaluate((element) => element.tagName)) === "SELECT"
      ? control.selectOption(value)
      : control.fill(value));
  }
  assert.doesNotMatch(await form.innerText(), /[`_]/);
  await fitsNarrowWindow("the form for faults");
  await shot(`console_form_${values.fault ?? "cut"}`);
  await form.getByRole("button", { name: "Inject" }).click();
}

async function cutALinkAndSlowDisks() {
  await buttonsOf("n1").getByRole("button", { name: "Cut…" }).click();
  await inject({ to: "n1" });
  await page.getByRole("dialog").getByText("there is no link between n1 and n1").waitFor();
  await audit("the form for faults");
  await inject({ to: "n3" });
  await page.locator(".node").getByText("cannot reach n3", { exact: true }).waitFor();
  await link("the link between n1 and n3 is cut").locator("use").waitFor();
  const secondsLeft = Number(/n1.*n3.* \((\d+) s left\)$/.exec(await activeFaults.textContent())[1]);
  await page.waitForFunction(
    (before) => /(\d+) s left/.exec(document.getElementById("faults").textContent)[1] < before,
    secondsLeft,
  );
  await press("More faults…");
  await inject({ fault: "delay", victim: "r2", to: "n2", direction: "out", ms: "5" });
  await link("the link from r2 to n2 is slow").locator(".arrow").waitFor();
  for (const node of ["n2", "n3"]) await buttonsOf(node).getByRole("button", { name: "Slow disk" }).click();
  await activeFaults.getByText(/n3.*100 ms/).waitFor();
  await page
    .locator(".node", { has: buttonsOf("n3") })
    .locator(".marks")
    .getByText("slow disk")
    .waitFor();
  await tile("Median latency")
    .getByText(/percentile: (\d{3} ms|[\d.]+ s)/)
    .waitFor();
  await press("More faults…");
  await inject({ fault: "request", kind: "throttle", table: "trizone-console-load", probability: "0.5" });
  await activeFaults.getByText(/throttl/).waitFor();
  await tile("Requests").getByText("throttled/s").waitFor();
  await askTest("please expect 2 rules");
  await fitsNarrowWindow("a throttled cluster");
  await shot("console_faults");
}

async function loseTheMajority() {
  await buttonsOf("n1").getByRole("button", { name: "Kill" }).click();
  await buttonsOf("n2").getByRole("button", { name: "Pause" }).click();
  await summary
    .getByText("1 of 3 nodes up, 0 of 2 routers serving, 0 of 6 partitions have a leader, catalog without a leader")
    .waitFor();
  assert.equal(await summary.getAttribute("data-state"), "bad");
  await headline.getByText(/^no leader for the catalog and partitions 1, 2, 3, 4, 5, 6/).waitFor();
  await page.locator("#map").getByText("r1 cannot reach a majority").first().waitFor();
  await tile("Staleness").getByText("unknown").waitFor();
  await tile("Staleness").getByText("n1 and n2 unreachable").waitFor();
  await shot("console_no_majority");
  await audit("a cluster without a majority");
  await press("Heal all");
  await summary.getByText("3 of 3 nodes up, 2 of 2 routers serving").waitFor(RESTART);
  await page.locator('#summary[data-state="up"]').waitFor();
  assert.deepEqual([await activeFaults.count(), await headline.textContent(), await link(/./).count()], [0, "", 0]);
  await askTest("please expect 0 rules");
  log("lost the majority and got it back");
}

async function breakByKeyboard() {
  const zone = await page.locator(".zone h3").last().textContent();
  await buttonsOf(zone).getByRole("button", { name: "Isolate" }).focus();
  await page.keyboard.press("Enter");
  await page.locator('.zone[data-state="cut"]').waitFor();
  await page
    .getByText(/cannot reach n\d/)
    .first()
    .waitFor();
  // Long enough for the followers that are cut off to be behind.
  await page.locator("#map .replica.behind").first().waitFor();
  await headline.getByText(new RegExp(`^${zone} is cut off.* s left\\)`)).waitFor();
  assert.ok((await headline.boundingBox()).y < (await summary.boundingBox()).y, "the header starts with what is wrong");
  await tile("Median latency")
    .getByText(/^peak: median\s.*s, p99\s/)
    .waitFor();
  await shot("console_az_cut_off");
  await fitsNarrowWindow("a broken cluster");
  await audit("a broken cluster");
  const label = buttonsOf(zone).getByRole("button", { name: "Isolate" });
  assert.ok(
    await label.evaluate((button) => button === document.activeElement),
    "the focus stays while everything changes",
  );
  await page.getByRole("button", { name: "Heal all" }).click();
  await page.locator('.zone[data-state="cut"]').waitFor({ state: "detached" });
  await press("Stop load");
  await page.getByRole("button", { name: "Start load" }).waitFor();
  log(`cut off and healed ${zone}`);
}

// On Linux the router needs no token, so only a wrong one shows that the page has sent it.
async function followALinkWithAToken() {
  expectRefusals(401);
  await page.goto(`${url}#fault-token=wrong`);
  await page.waitForURL(url);
  await page.getByRole("button", { name: "Heal all" }).click();
  await page.getByText("Authentication failed").waitFor();
  await page.getByRole("dialog").getByRole("button", { name: "Close" }).click();
}

async function browseItems() {
  await page.getByRole("link", { name: "Data" }).click();
  await page.getByRole("link", { name: "Music" }).click();
  await page.getByLabel("artist (string) =").fill("Nina Simone");
  await page.getByRole("group", { name: "plays" }).getByLabel("Condition").selectOption("≥");
  await page.getByLabel("plays, value").fill("20");
  await page.getByRole("button", { name: "Add filter" }).click();
  await page.getByRole("textbox", { name: "Attribute" }).fill("live");
  await page.getByLabel("Type").selectOption("BOOL");
  await page.getByLabel("Value", { exact: true }).fill("true");
  await page.getByLabel("Consistency").selectOption("strong");
  await page.getByRole("button", { name: "Get items" }).click();
  await page.getByText(/^5 items · 10 scanned · Query/).waitFor();
  await shot("console_data");
  await audit("items");
  await page.getByRole("button", { name: "Nina Simone" }).first().click();
  const editor = page.getByLabel("Item as DynamoDB JSON");
  const item = JSON.parse(await editor.inputValue());
  await editor.fill(JSON.stringify({ ...item, plays: { N: "not a number" } }));
  await page.getByRole("button", { name: "Save" }).click();
  await page.getByText(/^ValidationException: /).waitFor();
  await editor.fill(JSON.stringify({ ...item, note: { S: "from the console" } }));
  await audit("the editor");
  await page.getByRole("button", { name: "Save" }).click();
  await page.getByRole("cell", { name: "from the console" }).waitFor();
  log("found and changed items");
}

async function lookAtTransactions() {
  await page.getByRole("link", { name: "Transactions" }).click();
  await page.getByRole("region", { name: "Recently ended" }).getByRole("cell", { name: "committed" }).first().waitFor();
  await page.getByText(/^\d+ open, none stalled/).waitFor();
  await audit("transactions");
  log("looked at transactions");
}

async function lookOnAPhoneInTheDark() {
  await page.setViewportSize({ width: 400, height: 800 });
  await page.emulateMedia({ colorScheme: "dark", reducedMotion: "reduce" });
  for (const view of ["Data", "Requests", "Transactions", "Streams", "Backups", "Cluster"]) {
    await page.getByRole("link", { name: view, exact: true }).click();
    await audit(`${view}, narrow and dark`);
    assert.ok(
      await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth),
      `${view} is wider than the window`,
    );
  }
  await shot("console_narrow_dark");
  log("narrow and dark");
}

await session(
  seeAHealthyCluster,
  killALeader,
  cutALinkAndSlowDisks,
  loseTheMajority,
  breakByKeyboard,
  followALinkWithAToken,
  browseItems,
  ...workWithATable,
  ...diagnoseATable,
  lookAtTransactions,
  watchRequests,
  lookOnAPhoneInTheDark,
);
