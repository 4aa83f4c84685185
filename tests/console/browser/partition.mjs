// A user opens a partition, isolates its leader under load, and sees its uncommitted entries replaced.

import assert from "node:assert/strict";
import { audit, page, session, shot, url } from "./harness.mjs";

const ISOLATIONS_MAX = 5;
const view = page.locator("#view-partition");
const press = (name) => page.getByRole("button", { name, exact: true }).click();
const sentences = (hasText) => view.locator("[data-kind]", { hasText });
const entries = (node, state) => view.locator(`td[data-node="${node}"] .${state}`);
const numberIn = (text) => Number(/[\d,]+/.exec(text)[0].replaceAll(",", ""));
let isolated, index, term;

async function openByKeyboard() {
  page.setDefaultTimeout(60_000);
  await page.goto(url);
  await page.getByLabel("Heal after").selectOption("60 s");
  await page.getByRole("link", { name: "Open partition 2" }).press("Enter");
  await view.getByRole("heading", { name: "won the election" }).first().waitFor();
  assert.equal(page.url(), `${url}#partition/2`);
  for (const name of ["n1 az-a", "n2 az-b", "n3 az-c"]) await view.getByRole("columnheader", { name }).waitFor();
}

async function waitForCommitsOnAllReplicas() {
  const known = numberIn(await view.locator(".commit").last().innerText());
  await page.waitForFunction(
    (minimum) =>
      [...document.querySelectorAll(".commit")].filter((mark) => Number(mark.textContent.replace(/\D/g, "")) > minimum)
        .length === 3,
    known + 50,
  );
}

// Returns whether the old leader has conflicting entries. On a busy machine, it may step down before a write reaches it.
async function isolateOnce() {
  await waitForCommitsOnAllReplicas();
  const [response] = await Promise.all([page.waitForResponse("**/api/faults"), press("Isolate the leader")]);
  isolated = response.request().postDataJSON().victim;
  await page.locator("#headline", { hasText: isolated }).waitFor();
  const head = `[data-node="${isolated}"]`;
  await view
    .locator(`tr:has(${head}:not([data-role="leader"], [data-role="unknown"])):has([data-role="leader"])`)
    .waitFor();
  return (await entries(isolated, "conflicting").count()) > 0;
}

async function isolateTheLeader() {
  await press("Start load");
  for (let attempt = 1; !(await isolateOnce()); attempt++) {
    assert.ok(attempt < ISOLATIONS_MAX, "an isolated leader never had conflicting entries");
    await press("Heal all");
  }
  index = numberIn(
    await view
      .locator(`tr:has([data-node="${isolated}"] .conflicting) th`)
      .first()
      .evaluate((cell) => cell.firstChild.data),
  );
  term = numberIn(await entries(isolated, "conflicting").first().innerText());
  const election = view
    .locator(".won", {
      hasText: new RegExp(`Cause: n\\d (heard nothing from|lost its connection to) the leader, ${isolated}`),
    })
    .first();
  await election.filter({ hasText: /asked for pre-votes.*voted for.*became the leader of term/ }).waitFor();
  await sentences(`${isolated} stepped down, because`).first().waitFor();
  await page.setViewportSize({ width: 1360, height: 800 });
  await shot("console_partition");
  await press("Stop load");
  await audit("a partition with conflicting entries");
  await page.emulateMedia({ colorScheme: "dark" });
  await page.setViewportSize({ width: 390, height: 840 });
  await audit("a partition in a dark, narrow window");
  assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth));
  await page.setViewportSize({ width: 1280, height: 840 });
}

async function heal() {
  await press("Heal all");
  await sentences(new RegExp(`${isolated} removed [\\d,]+ uncommitted entr(y|ies) of term ${term},`)).waitFor();
  const row = view.locator("tbody tr", { hasText: new RegExp(`^${index.toLocaleString("en")}[^\\d,]`) });
  assert.ok(numberIn(await row.locator(`[data-node="${isolated}"] .committed`).innerText()) > term);
  assert.equal(await entries(isolated, "conflicting").count(), 0);
}

async function killTheOldLeader() {
  await page.getByRole("link", { name: "All partitions" }).click();
  await page
    .getByRole("group", { name: `Faults for ${isolated}` })
    .getByRole("button", { name: "Kill" })
    .click();
  await page.locator('#map [data-partition="2"]').click();
  await view.locator(`th[data-node="${isolated}"]`, { hasText: "no connection" }).waitFor();
  await page.reload();
  await sentences(`${isolated} removed`).first().waitFor();
}

async function openOtherPartitions() {
  await page.goto(`${url}#partition/99`);
  await view.getByText("Partition 99 does not exist").waitFor();
  assert.ok(await view.getByRole("table").isHidden());
  await view.getByLabel("Partition", { exact: true }).selectOption("catalog");
  await view.getByRole("table").waitFor();
  assert.equal(page.url(), `${url}#partition/0`);
  await page.getByRole("link", { name: "All partitions" }).click();
  await page.locator('#events a[href="#partition/2"]', { hasText: "took over" }).first().click();
  await sentences(`${isolated} removed`).first().waitFor();
}

await session(openByKeyboard, isolateTheLeader, heal, killTheOldLeader, openOtherPartitions);
