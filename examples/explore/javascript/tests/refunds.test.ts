// Tests of refunds.
import { expect, test } from "vitest";
import { db } from "#app/db";
import { refund } from "#app/refunds";

test("a refund can be requested twice", async () => {
  await db.put({ TableName: "Bookings", Item: { id: "booking-1" } });
  expect(await refund("booking-1", "ada", 1200)).toEqual({ status: "ok" });
  expect(await refund("booking-1", "ada", 1200)).toEqual({ status: "ok" });
});
