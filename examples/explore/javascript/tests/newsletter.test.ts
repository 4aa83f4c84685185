// Tests of the confirmation link.
import { expect, test } from "vitest";
import { confirm, subscribe } from "#app/newsletter";

test("a subscription is confirmed with its code", async () => {
  const code = await subscribe("ada@example.com");
  expect(await confirm(code)).toBe(true);
});

test("an unknown code is refused", async () => {
  expect(await confirm("unknown")).toBe(false);
});
