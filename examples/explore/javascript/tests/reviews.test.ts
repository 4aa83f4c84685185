// Tests of the ratings.
import { expect, test } from "vitest";
import { Reviews } from "#app/reviews";
import { db } from "#app/db";

test("a rating changes the average", async () => {
  await db.put({ TableName: "Books", Item: { title: "Emma", ratings: [5], version: "first" } });
  const reviews = new Reviews();
  expect(await reviews.rate("Emma", 4)).toBe(4.5);
});
