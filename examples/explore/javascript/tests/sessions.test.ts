// Tests of logging in.
import { expect, test } from "vitest";
import { logIn, userOf } from "#app/sessions";

test("a valid session is kept", async () => {
  const cookie = await logIn("ada");
  expect(await logIn("ada", cookie)).toBe(cookie);
});

test("a user can log in after the session has expired", async () => {
  const oldCookie = await logIn("ada", undefined, -60);
  const cookie = await logIn("ada", oldCookie);
  expect(await userOf(cookie)).toBe("ada");
});
