// Tests of quotes.
import { expect, test } from "vitest";
import { db } from "#app/db";
import { create } from "#app/quotes";

test("each part is charged at its price", async () => {
  for (const [part, cents] of Object.entries({ bolt: 20, hinge: 350, door: 9000 })) {
    await db.put({ TableName: "Prices", Item: { part, cents } });
  }
  expect(await create("quote-1", { bolt: 12, hinge: 3, door: 1 })).toBe(10290);
});
