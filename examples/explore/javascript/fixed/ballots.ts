// Stores votes. `handler` is a function on the stream of Votes, and counts them.
import { TransactionCanceledException } from "@aws-sdk/client-dynamodb";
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
  for (const { voter, choice } of votes) {
    // A record can be delivered again, so the transaction that counts a vote also marks it as counted.
    const mark = {
      TableName: "CountedVotes",
      Item: { voter: voter.S },
      ConditionExpression: "attribute_not_exists(voter)",
    };
    try {
      await db.transactWrite({ TransactItems: [{ Put: mark }, add(choice.S, 1)] });
    } catch (error) {
      if (!(error instanceof TransactionCanceledException)) throw error;
      if (error.CancellationReasons?.[0].Code !== "ConditionalCheckFailed") throw error;
    }
  }
}

function add(choice: string, votes: number) {
  const update = { UpdateExpression: "ADD votes :votes", ExpressionAttributeValues: { ":votes": votes } };
  return { Update: { TableName: "Tallies", Key: { choice }, ...update } };
}
