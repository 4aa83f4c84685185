// Collects the ratings of a book.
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
    const { Item } = await db.get({ TableName: this.table, Key: { title }, ConsistentRead: true });
    const book = Item as Book;
    book.ratings.push(stars);
    await db.put({ TableName: this.table, Item: book }); // bug: race
    return book.ratings.reduce((sum, rating) => sum + rating, 0) / book.ratings.length;
  }
}
