// Records the expenses of a trip, and adds them up.
import type { QueryCommandInput } from "@aws-sdk/lib-dynamodb";
import { db } from "./db";

export async function record(trip: string, receipt: string, cents: number): Promise<void> {
  await db.put({ TableName: "Expenses", Item: { trip, receipt, cents } });
}

export async function total(trip: string): Promise<number> {
  const query: QueryCommandInput = {
    TableName: "Expenses",
    KeyConditionExpression: "trip = :trip",
    ExpressionAttributeValues: { ":trip": trip },
    ConsistentRead: true,
  };
  let cents = 0;
  do {
    const { Items: expenses = [], LastEvaluatedKey } = await db.query(query);
    cents += expenses.reduce((sum, expense) => sum + expense.cents, 0);
    // Only a page without LastEvaluatedKey is the last one.
    query.ExclusiveStartKey = LastEvaluatedKey;
  } while (query.ExclusiveStartKey);
  return cents;
}
