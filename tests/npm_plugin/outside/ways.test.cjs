const shop = require("./shop.cjs");

test("orders directly", () => shop.order("direct"));
test("uses the connection of the previous test", () => shop.reserve());
for (const way of Object.keys(shop.WAYS).slice(1)) test(`orders with ${way}`, () => shop.order(way));
test("registers", () => shop.register());
test("pays", async () => expect(await shop.pay()).toBe("5"));
