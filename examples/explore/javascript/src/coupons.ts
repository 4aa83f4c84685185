// Gives each new customer one coupon.
import { randomBytes } from "node:crypto";
import { db } from "./db";

export function createCoupons() {
  return {
    /** Returns the code of the customer's coupon. */
    async welcome(customer: string): Promise<string> {
      const { Item: coupon } = await db.get({ TableName: "Coupons", Key: { customer }, ConsistentRead: true });
      if (coupon) return coupon.code;
      const code = randomBytes(8).toString("hex");
      await db.put({ TableName: "Coupons", Item: { customer, code } }); // bug: race
      return code;
    },
  };
}
