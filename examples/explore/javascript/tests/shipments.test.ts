// Tests of the handler that ships orders.
import { expect, test } from "vitest";
import { db } from "#app/db";
import { ship } from "#app/shipments";

test("a paid order gets a parcel", async () => {
  await db.put({ TableName: "Orders", Item: { id: "order-1", state: "paid" } });
  await ship("order-1");
  const { Items: parcels } = await db.scan({ TableName: "Parcels", ConsistentRead: true });
  expect(parcels).toEqual([{ order: "order-1" }]);
});
