// Subscriptions that are confirmed with a code from an email.
import { randomBytes } from "node:crypto";
import { ConditionalCheckFailedException } from "@aws-sdk/client-dynamodb";
import { db } from "./db";

/** Returns the code for the confirmation link. */
export async function subscribe(email: string): Promise<string> {
  // The code contains the item's key, because a global index may not have a new item yet.
  const code = `${randomBytes(16).toString("hex")}:${email}`;
  await db.put({ TableName: "Subscribers", Item: { email, code, confirmed: false } });
  return code;
}

export async function confirm(code: string): Promise<boolean> {
  const email = code.split(":").slice(1).join(":");
  if (!email) return false;
  try {
    await db.update({
      TableName: "Subscribers",
      Key: { email },
      UpdateExpression: "SET confirmed = :yes",
      ConditionExpression: "code = :code",
      ExpressionAttributeValues: { ":yes": true, ":code": code },
    });
  } catch (error) {
    if (error instanceof ConditionalCheckFailedException) return false;
    throw error;
  }
  return true;
}
