// Sells the seats of a concert.
import { randomUUID } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { TransactionCanceledException } from "@aws-sdk/client-dynamodb";
import { db } from "./db";

/** Returns the id of the ticket, or undefined if the concert is sold out. */
export async function buy(concert: string, customer: string): Promise<string | undefined> {
  const ticket = { id: randomUUID(), concert, customer };
  const takeSeat = {
    TableName: "Concerts",
    Key: { id: concert },
    UpdateExpression: "SET seats = seats - :one",
    ConditionExpression: "seats >= :one",
    ExpressionAttributeValues: { ":one": 1 },
  };
  const actions = [{ Update: takeSeat }, { Put: { TableName: "Tickets", Item: ticket } }];
  for (let attempt = 0; attempt < 5; attempt++) {
    try {
      await db.transactWrite({ TransactItems: actions });
      return ticket.id;
    } catch (error) {
      if (!(error instanceof TransactionCanceledException)) throw error;
      // Only a failed condition means that no seat is left. The SDK does not retry a conflict.
      const reasons = new Set(error.CancellationReasons?.map((reason) => reason.Code));
      if (reasons.has("ConditionalCheckFailed")) return undefined;
      if (!reasons.has("TransactionConflict")) throw error;
    }
    await sleep(20 * 2 ** attempt);
  }
  throw new Error("the box office is busy");
}
