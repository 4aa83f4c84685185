// Cancels a booking, and credits its price to the member's account.
import { setTimeout as sleep } from "node:timers/promises";
import { TransactionCanceledException } from "@aws-sdk/client-dynamodb";
import { db } from "./db";

export async function refund(booking: string, member: string, cents: number): Promise<{ status: string }> {
  const cancel = { TableName: "Bookings", Key: { id: booking }, ConditionExpression: "attribute_exists(id)" };
  const credit = {
    TableName: "Members",
    Key: { id: member },
    UpdateExpression: "ADD credit :cents",
    ExpressionAttributeValues: { ":cents": cents },
  };
  for (let attempt = 0; attempt < 5; attempt++) {
    try {
      await db.transactWrite({ TransactItems: [{ Delete: cancel }, { Update: credit }] });
    } catch (error) {
      if (!(error instanceof TransactionCanceledException)) throw error;
      // Only a failed condition means that the booking has already been refunded.
      const reasons = new Set(error.CancellationReasons?.map((reason) => reason.Code));
      if (reasons.has("TransactionConflict")) {
        await sleep(20 * 2 ** attempt);
        continue;
      }
      if (!reasons.has("ConditionalCheckFailed")) throw error;
    }
    return { status: "ok" };
  }
  throw new Error("the account is busy");
}
