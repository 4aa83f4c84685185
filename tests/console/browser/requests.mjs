// A user watches the requests of an application. Part of session.mjs.

import assert from "node:assert/strict";
import { askTest, log, page, shot } from "./harness.mjs";

const list = page.getByRole("region", { name: "Requests" });
const filter = page.getByLabel("Filter", { exact: true });
const press = (name) => page.getByRole("button", { name, exact: true }).click();

async function watchRequests() {
  await page.getByRole("link", { name: "Requests" }).click();
  await page.getByText(/^Watching · /).waitFor();
  await press("Pause");
  await askTest("please rate songs");
  await filter.fill("NINA app.py");
  await page.getByText(/^Paused · 0 of /).waitFor();
  await press("Resume");
  await page.getByText(/^Watching · 6 of /).waitFor();
  const rows = await list.locator("tbody tr:visible").allInnerTexts();
  assert.match(rows[0], /GetItem\s+Music\s.*Nina Simone.*ValidationException/);
  assert.match(
    rows[1],
    /PutItem\s+Music\s+artist: Nina Simone, plays: 3 · attribute_not_exists\(artist\)\s+ConditionalCheckFailedException/,
  );
  assert.match(rows[2], /UpdateItem \(attempt 2\)\s.*\sok\s/);
  assert.match(
    rows[3],
    /ADD stars :stars\s+InternalServerError\s+lost-response\s+1\s+[\d.,]+ m?s\s+app\.py:38 in rate$/,
  );
  assert.match(rows[5], /app\.py:12 in <module>$/);
  await shot("console_requests", { clip: { x: 0, y: 0, width: 1280, height: 480 } });
  await list
    .getByRole("row", { name: /ConditionalCheckFailed/ })
    .getByRole("button")
    .click();
  const { stored } = JSON.parse(await page.getByRole("region", { name: "Request as JSON" }).textContent());
  assert.deepEqual(stored.stars, { N: "10" });
  await shot("console_request_details");
  await press("Close");
  await filter.fill("not in local");
  await list.getByText("table Music is in us-east-1, not in local").waitFor();
  log("watched requests");
}

export { watchRequests };
