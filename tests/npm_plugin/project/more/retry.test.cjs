/** @jest-environment ./more/environment.cjs */
const shop = require("../shop.cjs");

let attempts = 0;
jest.retryTimes(1);
beforeEach(() => shop.createTable("before"));

test("a retry has the tables of its environment and hooks", async () => {
  expect(++attempts).toBe(2);
  expect(await shop.tables()).toStrictEqual(["before", "environment", "orders"]);
});
