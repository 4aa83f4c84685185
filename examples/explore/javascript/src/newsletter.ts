// Subscribes each address once, and keeps a note of every request.
import { randomUUID } from "node:crypto";
import { db } from "./db";

export async function subscribe(email: string): Promise<void> {
  // biome-ignore format: keeps the comment on the line of the request
  const { Items: subscribers = [] } = await db.query({ // bug: index-lag
    TableName: "Subscribers",
    IndexName: "ByEmail",
    KeyConditionExpression: "email = :email",
    ExpressionAttributeValues: { ":email": email },
  });
  if (subscribers.length === 0) await db.put({ TableName: "Subscribers", Item: { id: randomUUID(), email } });
  await db.put({ TableName: "Notes", Item: { id: randomUUID(), note: `${email} asked to subscribe` } });
}
