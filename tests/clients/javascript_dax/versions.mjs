// Writes increasing versions of some items and checks every read, until standard input closes.
//
// Run by tests/dax/test_dax_cluster_failures.py: node versions.mjs DAX_URL TABLE KEY..., with credentials in the AWS
// variables. It does the same as `Versions` in that file, and prints its counts as JSON.

import { setTimeout as sleep } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";
import clientDax from "@amazon-dax-sdk/client-dax";

// The client never completes a request that it sends on a connection that was closed while idle.
const DEADLINE_MS = 1000;
const PAUSE_MS = 20;
const SHAPES = 5;

const [endpoint, TableName, ...keys] = process.argv.slice(2);
const credentials = { accessKeyId: process.env.AWS_ACCESS_KEY_ID, secretAccessKey: process.env.AWS_SECRET_ACCESS_KEY };
const dax = new clientDax.Dax({ endpoint, region: "us-east-1", credentials });
const acknowledged = Object.fromEntries(keys.map((key) => [key, 0]));
const counts = { reads: 0, failures: 0, wrong: [] };

const itemOf = (key, version) => ({
  pk: { S: key },
  v: { N: `${version}` },
  [`shape${version % SHAPES}`]: { S: `${key} ${version}` },
});

async function persist(request) {
  for (;;) {
    await sleep(PAUSE_MS);
    const response = await Promise.race([request(), sleep(DEADLINE_MS)]).catch(() => undefined);
    if (response) return response;
    counts.failures += 1;
  }
}

async function run(own) {
  for (let version = 1; ; version++) {
    const Item = itemOf(own, version);
    await persist(() =>
      dax.putItem({ TableName, Item, ConditionExpression: "v <= :v", ExpressionAttributeValues: { ":v": Item.v } }),
    );
    acknowledged[own] = version;
    for (const key of keys) {
      const oldest = acknowledged[key];
      const { Item: found } = await persist(() => dax.getItem({ TableName, Key: { pk: { S: key } } }));
      const seen = Number(found?.v?.N);
      if (!(seen >= oldest && isDeepStrictEqual(found, itemOf(key, seen)))) counts.wrong.push({ oldest, found });
      counts.reads += 1;
    }
  }
}

keys.forEach(run);
process.stdin.resume().on("end", () => process.stdout.write(`${JSON.stringify(counts)}\n`, () => process.exit()));
