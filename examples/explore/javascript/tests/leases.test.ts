// Tests of the job lease.
import { expect, test } from "vitest";
import { acquire } from "#app/leases";

test("only the first worker gets the lease", async () => {
  expect(await acquire("backup", 600)).toBeDefined();
  expect(await acquire("backup", 600)).toBeUndefined();
});
