// Sells the seats of a concert.
import { randomUUID } from "node:crypto";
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
  try {
    await db.transactWrite({ TransactItems: actions }); // bug: conflict
  } catch (error) {
    if (error instanceof TransactionCanceledException) return undefined;
    throw error;
  }
  return ticket.id;
}
