// Tests of the help desk's search.
import { expect, test } from "vitest";
import { db } from "#app/db";
import { withPhone } from "#app/members";

test("a member is found by phone number", async () => {
  await db.put({ TableName: "Members", Item: { id: "ada", phone: "555-0100" } });
  expect(await withPhone("555-0100")).toBe("ada");
  expect(await withPhone("555-0199")).toBeUndefined();
});
