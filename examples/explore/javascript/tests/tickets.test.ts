// Tests of the box office.
import { expect, test } from "vitest";
import { db } from "#app/db";
import { buy } from "#app/tickets";

test("the last seat is sold once", async () => {
  await db.put({ TableName: "Concerts", Item: { id: "proms", seats: 1 } });
  expect(await buy("proms", "ada")).toBeDefined();
  expect(await buy("proms", "grace")).toBeUndefined();
});
