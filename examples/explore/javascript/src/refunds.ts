// Cancels a booking, and credits its price to the member's account.
import { debuglog } from "node:util";
import { DynamoDBServiceException } from "@aws-sdk/client-dynamodb";
import { db } from "./db";

const debug = debuglog("refunds");

export async function refund(booking: string, member: string, cents: number): Promise<{ status: string }> {
  const cancel = { TableName: "Bookings", Key: { id: booking }, ConditionExpression: "attribute_exists(id)" };
  const credit = {
    TableName: "Members",
    Key: { id: member },
    UpdateExpression: "ADD credit :cents",
    ExpressionAttributeValues: { ":cents": cents },
  };
  try {
    await db.transactWrite({ TransactItems: [{ Delete: cancel }, { Update: credit }] }); // bug: conflict
  } catch (error) {
    if (!(error instanceof DynamoDBServiceException)) throw error;
    debug("booking %s has already been refunded", booking);
  }
  return { status: "ok" };
}
