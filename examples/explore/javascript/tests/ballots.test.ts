// Tests of the vote count, with the function running on the table's stream.
import { execFile } from "node:child_process";
import { once } from "node:events";
import { createServer, type Server } from "node:http";
import type { AddressInfo } from "node:net";
import { json } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { afterEach, beforeEach, expect, test } from "vitest";
import { handler, type VotesEvent, vote, votesFor } from "#app/ballots";

let server: Server;

beforeEach(async () => {
  server = createServer(async (request, response) => {
    try {
      await handler((await json(request)) as VotesEvent);
      response.end();
    } catch (error) {
      response.writeHead(500).end(String(error));
    }
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  // The environment points the command at the test's cluster.
  await promisify(execFile)("trizone", ["trigger", "add", "Votes", url, "--from-start"], { env: process.env });
}, 30_000);

afterEach(async () => {
  await once(server.close(), "close");
});

test("votes are counted", async () => {
  await vote("ada", "tea");
  await vote("grace", "tea");
  const deadline = Date.now() + 25_000;
  while ((await votesFor("tea")) < 2 && Date.now() < deadline) await sleep(50);
  expect(await votesFor("tea")).toBe(2);
}, 30_000);
