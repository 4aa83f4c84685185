// Collects the ratings of a book.
import { randomUUID } from "node:crypto";
import { ConditionalCheckFailedException } from "@aws-sdk/client-dynamodb";
import { db } from "./db";

interface Book {
  title: string;
  ratings: number[];
  version: string;
}

export class Reviews {
  private readonly table = "Books";

  /** Returns the book's average rating. */
  async rate(title: string, stars: number): Promise<number> {
    const version = randomUUID();
    for (let attempt = 0; attempt < 5; attempt++) {
      const { Item } = await db.get({ TableName: this.table, Key: { title }, ConsistentRead: true });
      const book = Item as Book;
      book.ratings.push(stars);
      try {
        await db.put({
          TableName: this.table,
          Item: { ...book, version },
          // The SDK's retry after a lost response finds the version that its first attempt wrote.
          ConditionExpression: "version IN (:read, :written)",
          ExpressionAttributeValues: { ":read": book.version, ":written": version },
        });
      } catch (error) {
        if (error instanceof ConditionalCheckFailedException) continue;
        throw error;
      }
      return book.ratings.reduce((sum, rating) => sum + rating, 0) / book.ratings.length;
    }
    throw new Error("too many readers are rating this book");
  }
}
