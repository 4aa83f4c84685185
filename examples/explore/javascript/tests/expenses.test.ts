// Tests of the expense report.
import { expect, test } from "vitest";
import { record, total } from "#app/expenses";

test("the total covers all expenses of a trip", async () => {
  await record("oslo", "train", 8900);
  await record("oslo", "hotel", 24000);
  await record("rome", "taxi", 3100);
  expect(await total("oslo")).toBe(32900);
});
