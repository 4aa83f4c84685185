// The page's pure modules, run by test_console_page_logic.py in a directory that has a copy of them in page/.

import assert from "node:assert/strict";
import { test } from "node:test";
import { scaleOf } from "./page/capacity_chart.js";
import { peaksText, scaleFor } from "./page/charts.js";
import { emptyTable } from "./page/emptying.js";
import { buildSearch, indented } from "./page/expressions.js";
import { labelWithUnit, plainText } from "./page/fault_labels.js";
import { collect, csvLines } from "./page/files.js";
import { errorText, milliseconds } from "./page/format.js";
import { pagesOf, retrying } from "./page/paging.js";
import { StreamReader } from "./page/stream_reader.js";
import { failuresText, faultText, headline, linksOf, linkText, nodeMarks, zoneState } from "./page/troubles.js";

const NEVER = new AbortController().signal;
const noWait = async () => {};
const failure = (status, code) => Object.assign(new Error(code), { status, code });
const UNAVAILABLE = failure(503, "ServiceUnavailable");
const range = (count) => Array.from({ length: count }, (_, index) => index);

// A `call` that expects these requests in order. Each step is [operation, some members of the request, response or error].
function scripted(...steps) {
  const call = async (operation, request) => {
    const [wanted, members, response] = steps.shift() ?? [];
    assert.equal(operation, wanted);
    for (const [name, value] of Object.entries(members)) assert.deepEqual(request[name], value, name);
    if (response instanceof Error) throw response;
    return response;
  };
  return Object.assign(call, { steps });
}

test("a download continues past empty pages and a failover", async () => {
  const call = scripted(
    ["ExecuteStatement", { NextToken: undefined }, { Items: [], NextToken: "a", LastEvaluatedKey: {} }],
    ["ExecuteStatement", { NextToken: "a", ExclusiveStartKey: undefined }, UNAVAILABLE],
    ["ExecuteStatement", { NextToken: "a" }, { Items: [{}] }],
  );
  assert.deepEqual(await collect(pagesOf(retrying(call, NEVER, noWait), "ExecuteStatement", {}), () => {}), {
    items: [{}],
    isComplete: true,
  });
});

test("a download reports whether a limit left items out", async () => {
  const pages = [{ Items: [{}, {}] }, { Items: [{}] }, { Items: [] }];
  const lineBytes = '{"Item":{}}\n'.length;
  for (const [itemsMax, bytesMax, count] of [
    [3, 3 * lineBytes, 3],
    [2, Infinity, 2],
    [3, 3 * lineBytes - 1, 2],
  ]) {
    const { items, isComplete } = await collect(pages, () => {}, itemsMax, bytesMax);
    assert.deepEqual([items.length, isComplete], [count, count === 3]);
  }
});

test("text with another common separator is quoted, so that it stays one cell", () => {
  assert.equal(csvLines([{ a: { S: "x;=1" }, b: { S: "x\t=1" } }], []).at(-1), '"x;=1","x\t=1",\r\n');
});

test("CSV is refused if there are too many different attribute names", () => {
  assert.throws(
    () =>
      csvLines(
        range(5000).map((index) => ({ [`a${index}`]: { N: "1" } })),
        [],
      ),
    /too many different attribute names/,
  );
});

test("a throttling error names the limit and the index", () => {
  const reasons = [
    { reason: "IndexWriteKeyRangeThroughputExceeded", resource: "arn:aws:dynamodb:us-east-1:0:table/T/index/by-day" },
  ];
  assert.match(
    errorText({ code: "ThrottlingException", message: "Slow down.", reasons }),
    /\(IndexWriteKeyRangeThroughputExceeded on T\/index\/by-day\).* Slow down\.$/,
  );
});

test("a chart includes the capacity unless that would flatten the consumption", () => {
  for (const [consumed, capacity, top] of [
    [5, 10, 10],
    [50, 10, 50],
    [5, 4000, 5],
    [0, 4000, 4000],
    [0, 0, 1],
  ]) {
    assert.equal(scaleOf([{ consumed, capacity }]), top);
  }
});

const TABLE = { TableName: "T", KeySchema: [{ AttributeName: "a.b" }] };
const keys = (count) => range(count).map((index) => ({ "a.b": { N: `${index}` } }));
const deletes = (some) => ({ T: some.map((Key) => ({ DeleteRequest: { Key } })) });

test("emptying sends unprocessed and failed deletes again, and counts each item once", async () => {
  const all = keys(27);
  const call = scripted(
    [
      "Scan",
      { ConsistentRead: true, ExpressionAttributeNames: { "#k0": "a.b" } },
      { Items: all.slice(0, 26), LastEvaluatedKey: all[25] },
    ],
    ["BatchWriteItem", { RequestItems: deletes(all.slice(0, 25)) }, { UnprocessedItems: deletes([all[3]]) }],
    ["BatchWriteItem", { RequestItems: deletes([all[25], all[3]]) }, UNAVAILABLE],
    ["BatchWriteItem", { RequestItems: deletes([all[25], all[3]]) }, { UnprocessedItems: {} }],
    ["Scan", { ExclusiveStartKey: all[25] }, { Items: [all[26]] }],
    ["BatchWriteItem", { RequestItems: deletes([all[26]]) }, {}],
  );
  const counts = [];
  await emptyTable(call, TABLE, NEVER, (count) => counts.push(count), noWait);
  assert.deepEqual(counts, [24, 2, 1]);
});

test("emptying gives up on a table that processes nothing", async () => {
  const call = async (operation, request) =>
    operation === "Scan" ? { Items: keys(1) } : { UnprocessedItems: request.RequestItems };
  await assert.rejects(emptyTable(call, TABLE, NEVER, assert.fail, noWait), /not accepting deletes/);
});

const shard = (ShardId, ParentShardId, EndingSequenceNumber) => ({
  ShardId,
  ParentShardId,
  SequenceNumberRange: { EndingSequenceNumber },
});
const listing = (Shards, more) => [
  "DescribeStream",
  {},
  { StreamDescription: { Shards, StreamStatus: "ENABLED", ...more } },
];
const seek = (ShardId, ShardIteratorType, more) => [
  "GetShardIterator",
  { ShardId, ShardIteratorType, ...more },
  { ShardIterator: ShardId },
];
const read = (ShardIterator, numbers, NextShardIterator) => [
  "GetRecords",
  { ShardIterator },
  { Records: numbers.map((number) => ({ dynamodb: { SequenceNumber: `${number}` } })), NextShardIterator },
];
const failedRead = (ShardIterator, error) => ["GetRecords", { ShardIterator }, error];

// Polls until the script is used up. Resolves to the sequence numbers and error codes in the order in which they came.
async function follow(nowS, ...steps) {
  const call = scripted(...steps);
  const reader = new StreamReader(call, "arn", nowS);
  const seen = [];
  for (let polls = steps.length; call.steps.length && polls; polls--) {
    const { records, error } = await reader.poll(() => true);
    seen.push(...records.map((record) => Number(record.dynamodb.SequenceNumber)), ...(error ? [error.code] : []));
  }
  assert.deepEqual(call.steps, []);
  return { seen, reader };
}

test("a reader skips old records, and reads a child shard from its start", async () => {
  const { seen } = await follow(
    100,
    listing([shard("old", undefined, "1")], { LastEvaluatedShardId: "old" }),
    listing([shard("a", "old")]),
    seek("a", "LATEST"),
    read("a", [2]),
    listing([shard("a", "old", "2"), shard("b", "a")]),
    seek("b", "TRIM_HORIZON"),
    read("b", [3], "b"),
  );
  assert.deepEqual(seen, [2, 3]);
});

test("a reader finishes a parent before its child, and ends with a disabled stream", async () => {
  const shards = listing([shard("a", undefined, "2"), shard("b", "a", "3")], { StreamStatus: "DISABLED" });
  const { seen, reader } = await follow(
    null,
    shards,
    seek("a", "TRIM_HORIZON"),
    read("a", [1], "a2"),
    read("a2", [2]),
    seek("b", "TRIM_HORIZON"),
    read("b", [3]),
    shards,
  );
  assert.deepEqual([seen, reader.hasEnded], [[1, 2, 3], true]);
});

test("a shard without a leader keeps its position and does not hold back the others", async () => {
  const { seen } = await follow(
    100,
    listing([shard("a"), shard("b")]),
    seek("a", "LATEST"),
    failedRead("a", UNAVAILABLE),
    seek("b", "LATEST"),
    read("b", [1], "b2"),
    read("a", [10], "a2"),
    read("b2", [9], "b3"),
  );
  assert.deepEqual(seen, [1, "ServiceUnavailable", 9, 10]);
});

test("an expired iterator loses nothing, and trimmed records are reported", async () => {
  const expired = failedRead("a", failure(400, "ExpiredIteratorException"));
  const steps = [
    listing([shard("a")]),
    seek("a", "LATEST"),
    expired,
    seek("a", "AT_TIMESTAMP", { Timestamp: 100 }),
    read("a", [1], "a"),
    expired,
    seek("a", "AFTER_SEQUENCE_NUMBER", { SequenceNumber: "1" }),
    read("a", [2], "a"),
  ];
  const complete = await follow(100.5, ...steps);
  assert.deepEqual([complete.seen, complete.reader.hasGap], [[1, 2], false]);
  const trimmed = await follow(
    100.5,
    ...steps,
    failedRead("a", failure(400, "TrimmedDataAccessException")),
    seek("a", "TRIM_HORIZON"),
    read("a", [7], "a"),
  );
  assert.deepEqual([trimmed.seen, trimmed.reader.hasGap], [[1, 2, 7], true]);
});

test("a search vector can be pasted as numbers or as DynamoDB JSON", () => {
  const elements = [{ N: "0.5" }, { N: "-1e-7" }];
  for (const vector of ["[0.5, -1e-7]", " 0.5\n-1e-7\n", JSON.stringify(elements), indented({ L: elements })]) {
    assert.deepEqual(buildSearch({ vector, conditions: [] }).request.SearchVector, elements);
  }
});

test("the editor puts a vector on one line, and changes no value", () => {
  const vector = { L: range(4096).map((number) => ({ N: `${number}` })) };
  const item = { vector, text: { S: JSON.stringify(vector, null, 2) } };
  assert.deepEqual(JSON.parse(indented(item)), item);
  assert.equal(indented(item).split("\n").length, 8);
});

test("the normal level of a chart stays visible after a short or a long spike", () => {
  for (const spikeSamples of [1, 70]) {
    const values = [null, 0, ...Array(100 - spikeSamples).fill(2), ...Array(spikeSamples).fill(5000)];
    const { share, isLogarithmic } = scaleFor([{ values }]);
    assert.deepEqual([isLogarithmic, share(0), share(5000)], [true, 0, 1]);
    assert.ok(share(2) > 0.2);
    assert.ok(share(4) - share(2) > 0.05, "a doubling is visible");
  }
});

test("a chart without a spike has a linear scale", () => {
  assert.equal(scaleFor([{ values: [100, 200] }, { values: [0, 400] }]).share(100), 0.25);
  assert.equal(scaleFor([{ values: [null, 0] }]).share(0), 0);
});

test("each peak names its line", () => {
  const series = [
    { name: "median", values: [2, null, 30] },
    { name: "p99", values: [4900, null, 50] },
    { name: "unused", values: [0, null, 0] },
  ];
  assert.equal(peaksText(series, milliseconds).replaceAll("\u00a0", " "), "peak: median 30 ms, p99 4.9 s");
});

const fault = (kind, more) => ({ kind, text: `a ${kind} fault`, ms_left: 41_001, processes: [], links: [], ...more });
const bothWays = (ones, others) =>
  ones.flatMap((one) =>
    others.flatMap((other) => [
      [one, other],
      [other, one],
    ]),
  );

// A cluster with a node and a router in each of three AZs. `changes` overrides members of its processes, by id.
function cluster(faults = [], changes = {}, leaders = ["n1", "n2", "n3"]) {
  const [nodes, routers, zones] = [
    ["n1", "n2", "n3"],
    ["r1", "r2", "r3"],
    ["az-a", "az-b", "az-c"],
  ];
  return {
    nodes: nodes.map((id, at) => ({
      id,
      az: zones[at],
      state: "up",
      peers: nodes.filter((peer) => peer !== id),
      routers,
      slow_links: [],
      disk: "ok",
      ...changes[id],
    })),
    routers: routers.map((id, at) => ({ id, az: zones[at], responds: true, reason: "", ...changes[id] })),
    partitions: leaders.map((leader, id) => ({ id, leader })),
    active_faults: faults,
  };
}
const DOWN = { state: "down", peers: [], routers: [] };
const troubledLinks = (snapshot) =>
  linksOf(snapshot)
    .filter(({ state }) => ["cut", "slow"].includes(state))
    .map(linkText);
const zoneStates = (snapshot) => snapshot.nodes.map(({ az }) => zoneState(az, linksOf(snapshot)));

test("a fault's sentence is followed by its time left, rounded up", () => {
  assert.deepEqual(
    [41_001, 1000, null].map((msLeft) => faultText(fault("new", { ms_left: msLeft }))),
    ["a new fault (42 s left)", "a new fault (1 s left)", "a new fault (until healed)"],
  );
});

test("the headline is empty for a healthy cluster, and names a fault of any kind", () => {
  assert.deepEqual(headline(cluster()), []);
  assert.deepEqual(headline(cluster([], { n3: { ...DOWN, retired: true } })), []);
  assert.deepEqual(headline(cluster([fault("new")])), ["a new fault (42 s left)"]);
});

test("the headline starts with missing leaders, and names each failing router once", () => {
  const changes = { r1: { responds: false, reason: "no connection" }, r2: { reason: "cannot reach a majority" } };
  assert.deepEqual(headline(cluster([fault("down", { processes: ["r1"], ms_left: null })], changes, ["", "", ""])), [
    "no leader for the catalog and partitions 1, 2",
    "a down fault (until healed)",
    "r2 cannot reach a majority",
  ]);
});

test("a long headline counts what it leaves out", () => {
  const sentences = headline(
    cluster(
      range(9).map(() => fault("new")),
      {},
      ["n1", ...Array(20).fill("")],
    ),
  );
  assert.deepEqual(
    [sentences[0], sentences.length, sentences.at(-1)],
    ["no leader for 20 partitions", 5, "and 6 more"],
  );
});

test("an injected fault marks its links in its direction only, whatever the nodes report", () => {
  const faults = [
    fault("cut", {
      links: [
        ["n3", "n1"],
        ["r1", "n2"],
      ],
    }),
    fault("loss", { links: bothWays(["n2"], ["r1", "r2"]) }),
    fault("new", { links: [["n1", "n2"]] }),
  ];
  assert.deepEqual(troubledLinks(cluster(faults, { n1: { peers: ["n2"] } })), [
    "the link from n3 to n1 is cut",
    "the link from r1 to n2 is cut",
    "the link between n2 and r2 is slow",
  ]);
});

test("links that the nodes report as cut or slow are marked without an injected fault", () => {
  const snapshot = cluster([], { n2: { slow_links: ["r3"] }, n3: { peers: ["n2"], routers: ["r2", "r3"] } });
  const cut = ["n1 and n3 have no direct connection", "n3 and r1 have no direct connection"];
  assert.deepEqual(troubledLinks(snapshot), [cut[0], "the link between n2 and r3 is slow", cut[1]]);
  assert.deepEqual(headline(snapshot), cut);
});

test("an AZ that is cut off without an injected fault is named in the headline", () => {
  const outside = { routers: ["r1", "r2"] };
  const snapshot = cluster([], {
    n1: { ...outside, peers: ["n2"] },
    n2: { ...outside, peers: ["n1"] },
    n3: { peers: [], routers: ["r3"] },
  });
  assert.deepEqual(headline(snapshot), ["az-c is cut off"]);
});

test("the links of a process that is down do not count as cut", () => {
  const snapshot = cluster([], { n1: { peers: ["n2"], routers: ["r2", "r3"] }, n3: DOWN, r1: { responds: false } });
  assert.deepEqual([troubledLinks(snapshot), zoneStates(snapshot)], [[], ["up", "up", "up"]]);
});

test("an AZ is cut off or slow only if all of its links to the outside are", () => {
  const links = bothWays(["n3", "r3"], ["n1", "n2", "r1", "r2"]);
  assert.deepEqual(zoneStates(cluster([fault("cut", { links })])), ["up", "up", "cut"]);
  assert.deepEqual(zoneStates(cluster([fault("delay", { links })])), ["up", "up", "slow"]);
  assert.deepEqual(zoneStates(cluster([fault("cut", { links: links.filter(([sender]) => sender.endsWith("3")) })])), [
    "up",
    "up",
    "up",
  ]);
  assert.deepEqual(zoneStates(cluster([fault("cut", { links: bothWays(["n3"], ["n1", "n2"]) })])), ["up", "up", "up"]);
});

test("a node's disk is marked once, whether the trouble is injected or reported", () => {
  const { nodes } = cluster([], { n1: { disk: "slow" }, n2: { disk: "hung" } });
  const faults = [fault("slow-disk", { processes: ["n1", "n3"] }), fault("new", { processes: ["n2"] })];
  assert.deepEqual(
    nodes.map((node) => nodeMarks(node, faults)),
    [["slow disk"], ["disk hangs"], ["slow disk"]],
  );
});

test("everything that could not be healed is named", () => {
  assert.equal(
    failuresText("Could not heal", { n1: "no connection", n2: "", r2: "timed out" }),
    "Could not heal n1: no connection; r2: timed out",
  );
  assert.equal(failuresText("Could not heal", { n1: "" }), "");
});

test("the form's labels have units, and its texts use the labels instead of keys", () => {
  assert.deepEqual(["for", "jitter_ms", "bytes_per_s", "spare_retries"].map(labelWithUnit), [
    "Duration (seconds)",
    "Jitter (ms)",
    "Bandwidth (bytes/s)",
    "Spare retries",
  ]);
  const parameters = [
    { name: "to", choices: ["stale-read"] },
    { name: "offset_ms", choices: [] },
  ];
  assert.equal(
    plainText("stale-read: without `to`, set offset_ms, like `kill -9` on my_table", { parameters }),
    "For stale read: without “Other end”, set “Clock offset”, like “kill -9” on my_table",
  );
});
