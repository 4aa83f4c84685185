// Creating a table twice fails, so these tests also show that each retry and repeat starts with a reset.
import * as vitest from "vitest";
import shop from "../shop.cjs";

const { beforeEach, describe, expect, test } = vitest;
const TIMEOUT_MS = 60_000;
// biome-ignore lint/correctness/noEmptyPattern: vitest requires a pattern as the first parameter of a fixture
const withFixture = test.extend({ table: [async ({}, use) => use(await shop.createTable("auto")), { auto: true }] });

beforeEach(() => shop.createTable("before"), TIMEOUT_MS);

withFixture("an automatic fixture's table remains", { repeats: 1 }, async () => {
  expect(await shop.tables()).toStrictEqual(["auto", "before", "orders"]);
});

describe("a retry", () => {
  vitest.aroundEach?.((run) => shop.createTable("around").then(run), TIMEOUT_MS);
  test("has the tables of its hooks", { retry: 1 }, async ({ task }) => {
    expect(task.result.retryCount).toBe(1);
    expect(await shop.tables()).toStrictEqual([...(vitest.aroundEach ? ["around"] : []), "before", "orders"]);
  });
});
