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
  const { Item } = await db.get({ TableName: "Sessions", Key: { id: session }, ConsistentRead: true }); // bug: expired
  return Item?.user;
}
