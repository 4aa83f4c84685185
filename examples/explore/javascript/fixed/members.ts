// Finds the member who is calling the help desk.
import { paginateScan } from "@aws-sdk/lib-dynamodb";
import { db } from "./db";

export async function withPhone(phone: string): Promise<string | undefined> {
  const scan = {
    TableName: "Members",
    FilterExpression: "phone = :phone",
    ExpressionAttributeValues: { ":phone": phone },
    ConsistentRead: true,
  };
  // A Limit counts the items that are read, not those that match. Any page can be empty.
  for await (const { Items: members = [] } of paginateScan({ client: db }, scan)) {
    if (members.length > 0) return members[0].id;
  }
  return undefined;
}
