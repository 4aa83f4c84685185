// Lets one worker at a time run a job.
import { randomUUID } from "node:crypto";
import { ConditionalCheckFailedException } from "@aws-sdk/client-dynamodb";
import { db } from "./db";

/** Returns the id of a new lease, or undefined if another worker holds one. */
export async function acquire(job: string, seconds: number): Promise<string | undefined> {
  const lease = randomUUID();
  const now = Math.floor(Date.now() / 1000);
  try {
    // biome-ignore format: keeps the comment on the line of the request
    await db.put({ // bug: lost-response
      TableName: "Leases",
      Item: { job, lease, ends: now + seconds },
      ConditionExpression: "attribute_not_exists(job) OR ends < :now",
      ExpressionAttributeValues: { ":now": now },
    });
  } catch (error) {
    if (error instanceof ConditionalCheckFailedException) return undefined;
    throw error;
  }
  return lease;
}
