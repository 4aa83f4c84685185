// A user of a secure cluster signs in, is denied a table, actions and a view, and signs out. Extra argument: the link.

import assert from "node:assert/strict";
import { audit, expectRefusals, page, session, shot, url } from "./harness.mjs";

const link = process.argv[5];
const signedOut = page.getByRole("heading", { name: "You are not signed in" });

async function arrive() {
  expectRefusals(401, 403);
  await page.goto(url);
  await signedOut.waitFor();
  await shot("signed_out");
}

async function signIn() {
  await page.goto(link);
  await page.getByText("Signed in as user/alice").waitFor();
  await page.getByText("3 of 3 nodes up").waitFor();
  assert.equal(page.url(), url, "the code is removed from the address");
  assert.equal(await page.evaluate("document.cookie"), "");
}

async function beDenied() {
  await page.getByRole("link", { name: "Data" }).click();
  await page.getByText("Music", { exact: true }).click();
  await page.getByText("not authorized to perform: dynamodb:DescribeTable").waitFor();
  await shot("denied_table");
  await page.getByRole("link", { name: "Capacity" }).click();
  await page.getByText("not authorized to perform: trizone:DescribeHotKeys").waitFor();
  await page.getByText("not authorized to perform: trizone:DescribeThrottling").waitFor();
  assert.equal(await page.getByRole("button", { name: /^Turn o/ }).count(), 0);
  await shot("denied_capacity");
  await page.getByRole("link", { name: "Requests" }).click();
  await page.getByText(/^Watching · 0 requests · \d+ hidden, because you may not read/).waitFor();
  await page.getByRole("link", { name: "Backups" }).click();
  await page.getByText("not authorized to perform: trizone:DescribeBackups").waitFor();
  await audit("a denied view");
  await shot("denied_view");
}

// The user may describe Orders, and nothing else.
async function beDeniedActions() {
  const denied = (action) => page.getByText(`not authorized to perform: dynamodb:${action} `).waitFor();
  const press = (name) => page.getByRole("button", { name, exact: true }).click();
  const open = (name) => page.getByRole("link", { name, exact: true }).click();
  await open("Data");
  await open("Orders");
  await denied("Scan");
  await open("PartiQL");
  await press("Run");
  await denied("PartiQLSelect");
  await open("Stream");
  await denied("DescribeStream");
  await page.getByText(/^Paused · 0 records/).waitFor();
  await open("Settings");
  await Promise.all(["DescribeTimeToLive", "DescribeContinuousBackups", "ListTagsOfResource"].map(denied));
  await page.getByText("pk (string)").waitFor();
  await shot("denied_settings");
  for (const [name, text, action] of [
    ["Back up", "nightly", "CreateBackup"],
    ["Empty", "Orders", "Scan"],
    ["Delete", "Orders", "DeleteTable"],
  ]) {
    await press(name);
    await page.getByRole("dialog").getByRole("textbox").fill(text);
    await page.keyboard.press("Enter");
    await denied(action);
    await press("Close");
    await page.locator("dialog").waitFor({ state: "detached" });
  }
}

async function signOut() {
  await page.getByRole("button", { name: "Sign out" }).click();
  await signedOut.waitFor();
  await page.goto(link);
  await page.getByText("has already been used").waitFor();
}

await session(arrive, signIn, beDenied, beDeniedActions, signOut);
