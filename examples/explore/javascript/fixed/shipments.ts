// Handles the messages of a queue of paid orders. The queue delivers a message again if its handler dies.
import { db } from "./db";

export async function ship(order: string): Promise<void> {
  const { Item } = await db.get({ TableName: "Orders", Key: { id: order }, ConsistentRead: true });
  if (Item!.state === "shipped") return;
  // The write that makes a retry return early comes last. The other one can safely be repeated.
  await db.put({ TableName: "Parcels", Item: { order } });
  await markAsShipped(order);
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
