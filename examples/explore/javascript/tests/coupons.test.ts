// Tests of the welcome coupon.
import { expect, test } from "vitest";
import { createCoupons } from "#app/coupons";

test("a customer keeps the first coupon", async () => {
  const coupons = createCoupons();
  const code = await coupons.welcome("ada");
  expect(await coupons.welcome("ada")).toBe(code);
});
