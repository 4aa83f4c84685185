// Tests of payments in instalments.
import { expect, test } from "vitest";
import { recordPayment } from "#app/invoices";

test("payments add up", async () => {
  expect(await recordPayment("invoice-1", "payment-1", 3000)).toBe(3000);
  expect(await recordPayment("invoice-1", "payment-2", 1500)).toBe(4500);
});
