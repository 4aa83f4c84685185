// Stores votes. `handler` is a function on the stream of Votes, and counts them.
import { db } from "./db";

export interface VotesEvent {
  Records: { eventName: string; dynamodb: { NewImage: { voter: { S: string }; choice: { S: string } } } }[];
}

/** A voter's first vote is the one that counts. */
export async function vote(voter: string, choice: string): Promise<void> {
  await db.put({ TableName: "Votes", Item: { voter, choice } });
}

export async function votesFor(choice: string): Promise<number> {
  const { Item: tally } = await db.get({ TableName: "Tallies", Key: { choice }, ConsistentRead: true });
  return tally?.votes ?? 0;
}

export async function handler(event: VotesEvent): Promise<void> {
  const inserts = event.Records.filter((record) => record.eventName === "INSERT");
  const votes = inserts.map((record) => record.dynamodb.NewImage);
  const counts = new Map<string, number>();
  for (const { choice } of votes) counts.set(choice.S, (counts.get(choice.S) ?? 0) + 1);
  if (counts.size > 0) {
    await db.transactWrite({ TransactItems: [...counts].map(([choice, n]) => add(choice, n)) }); // bug: duplicate
  }
}

function add(choice: string, votes: number) {
  const update = { UpdateExpression: "ADD votes :votes", ExpressionAttributeValues: { ":votes": votes } };
  return { Update: { TableName: "Tallies", Key: { choice }, ...update } };
}
