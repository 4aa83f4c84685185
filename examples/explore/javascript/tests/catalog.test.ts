// Tests of the product import.
import { expect, test } from "vitest";
import { importProducts, nameOf } from "#app/catalog";

test("imported products are found", async () => {
  const names = { tea: "Green tea", mug: "Blue mug", pot: "Teapot" };
  await importProducts(names);
  const found: Record<string, string | undefined> = {};
  for (const sku of Object.keys(names)) found[sku] = await nameOf(sku);
  expect(found).toEqual(names);
});
