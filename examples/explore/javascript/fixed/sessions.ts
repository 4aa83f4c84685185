// Login sessions. The table's time to live is the attribute `expires`.
import { randomBytes } from "node:crypto";
import { db } from "./db";

const now = () => Math.floor(Date.now() / 1000);

/** Returns the id of the user's session. A browser that still has a valid one keeps it. */
export async function logIn(user: string, cookie?: string, seconds = 3600): Promise<string> {
  if (cookie && (await userOf(cookie)) === user) return cookie;
  const session = randomBytes(16).toString("hex");
  await db.put({ TableName: "Sessions", Item: { id: session, user, expires: now() + seconds } });
  return session;
}

export async function userOf(session: string): Promise<string | undefined> {
  // DynamoDB can take days to delete an expired item, and returns it until then.
  const { Items = [] } = await db.query({
    TableName: "Sessions",
    KeyConditionExpression: "id = :id",
    FilterExpression: "expires > :now",
    ExpressionAttributeValues: { ":id": session, ":now": now() },
    ConsistentRead: true,
    Limit: 1,
  });
  return Items[0]?.user;
}
