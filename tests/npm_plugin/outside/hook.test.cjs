const shop = require("./shop.cjs");

beforeAll(() => shop.send("/before-all"), 60_000);
test("orders", () => shop.order("nothing"));
