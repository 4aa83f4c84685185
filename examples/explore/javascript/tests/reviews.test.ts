// Tests of the ratings.
import { expect, test } from "vitest";
import { db } from "#app/db";
import { Reviews } from "#app/reviews";

test("a rating changes the average", async () => {
  await db.put({ TableName: "Books", Item: { title: "Emma", ratings: [5], version: "first" } });
  const reviews = new Reviews();
  expect(await reviews.rate("Emma", 4)).toBe(4.5);
});
