// Tests of the checkout.
import { expect, test } from "vitest";
import { add, checkOut } from "#app/carts";

test("the purchase has every book in the cart", async () => {
  await add("cart-1", "Emma");
  await add("cart-1", "Ulysses");
  expect(await checkOut("cart-1")).toEqual(["Emma", "Ulysses"]);
});
