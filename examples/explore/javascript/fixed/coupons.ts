// Gives each new customer one coupon.
import { randomBytes } from "node:crypto";
import { db } from "./db";

export function createCoupons() {
  return {
    /** Returns the code of the customer's coupon. */
    async welcome(customer: string): Promise<string> {
      // The check and the write are one request, so no other call can come between them.
      const { Attributes: coupon } = await db.update({
        TableName: "Coupons",
        Key: { customer },
        UpdateExpression: "SET code = if_not_exists(code, :code)",
        ExpressionAttributeValues: { ":code": randomBytes(8).toString("hex") },
        ReturnValues: "ALL_NEW",
      });
      return coupon!.code;
    },
  };
}
