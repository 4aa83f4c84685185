// Subscriptions that are confirmed with a code from an email.
import { randomBytes } from "node:crypto";
import { ConditionalCheckFailedException } from "@aws-sdk/client-dynamodb";
import { db } from "./db";

/** Returns the code for the confirmation link. */
export async function subscribe(email: string): Promise<string> {
  const code = randomBytes(16).toString("hex");
  await db.put({ TableName: "Subscribers", Item: { email, code, confirmed: false } });
  return code;
}

export async function confirm(code: string): Promise<boolean> {
  const { Items: subscribers = [] } = await db.query({ // bug: index-lag
    TableName: "Subscribers",
    IndexName: "ByCode",
    KeyConditionExpression: "code = :code",
    ExpressionAttributeValues: { ":code": code },
    Limit: 1,
  });
  if (subscribers.length === 0) return false;
  try {
    await db.update({
      TableName: "Subscribers",
      Key: { email: subscribers[0].email },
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
