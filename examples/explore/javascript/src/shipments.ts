// Handles the messages of a queue of paid orders. The queue delivers a message again if its handler dies.
import { db } from "./db";

export async function ship(order: string): Promise<void> {
  const { Item } = await db.get({ TableName: "Orders", Key: { id: order }, ConsistentRead: true });
  if (Item!.state === "shipped") return;
  await markAsShipped(order);
  await db.put({ TableName: "Parcels", Item: { order } }); // bug: crash
}

export async function markAsShipped(order: string): Promise<void> {
  await db.update({
    TableName: "Orders",
    Key: { id: order },
    UpdateExpression: "SET #state = :shipped",
    ConditionExpression: "attribute_exists(id)",
    ExpressionAttributeNames: { "#state": "state" },
    ExpressionAttributeValues: { ":shipped": "shipped" },
  });
}
