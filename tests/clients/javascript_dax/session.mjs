// Every data operation through AWS's DAX client for JavaScript, compared with the same request over HTTP.
//
// Run by tests/clients/test_client_dax_javascript.py: node session.mjs DAX_URL HTTP_URL TABLE TWIN
// Both tables have the keys pk (S) and sk (N). Requests for TABLE use DAX, and requests for TWIN use HTTP.

import assert from "node:assert/strict";
import clientDax from "@amazon-dax-sdk/client-dax";
import libDax from "@amazon-dax-sdk/lib-dax";
import { DynamoDB } from "@aws-sdk/client-dynamodb";

const [daxUrl, httpUrl, table, twin] = process.argv.slice(2);
const common = { region: "us-east-1", credentials: { accessKeyId: "local", secretAccessKey: "local" } };
const dax = new clientDax.Dax({ ...common, endpoint: daxUrl });
const documents = new libDax.DaxDocument({ ...common, endpoint: daxUrl });
const http = new DynamoDB({ ...common, endpoint: httpUrl, maxAttempts: 1 });

const S = (text) => ({ S: text });
const N = (number) => ({ N: String(number) });
const key = (pk, sk = 1) => ({ pk: S(pk), sk: N(sk) });

// The two clients represent binary values, absent members and the exponents of numbers differently.
function comparable(part, name) {
  if (part instanceof Uint8Array) return Buffer.from(part).toString("hex");
  if (name === "N") return withoutExponent(part);
  if (name === "NS") return part.map(withoutExponent).sort();
  if (name === "SS" || name === "BS") return part.map((element) => comparable(element)).sort();
  if (Array.isArray(part)) return part.map((element) => comparable(element));
  if (part === table || part === twin) return "TABLE";
  if (part === null || typeof part !== "object") return part;
  const members = Object.entries(part).filter(([member, value]) => member !== "$metadata" && value != null);
  return Object.fromEntries(members.map(([member, value]) => [comparable(member), comparable(value, member)]));
}

function withoutExponent(number) {
  const [, sign, whole, fraction = "", exponent] = /^(-?)(\d+)(?:\.(\d+))?(?:e([+-]?\d+))?$/i.exec(number);
  if (exponent === undefined) return number;
  const [digits, point] = [whole + fraction, whole.length + Number(exponent)];
  if (point <= 0) return `${sign}0.${"0".repeat(-point)}${digits}`;
  return (
    sign + (point >= digits.length ? digits.padEnd(point, "0") : `${digits.slice(0, point)}.${digits.slice(point)}`)
  );
}

// Sends a request both ways, and returns the response that both gave. `request` is given the name of the table.
async function both(operation, request, members) {
  const responses = [await dax[operation](request(table)), await http[operation](request(twin))];
  const pick = (response) => (members ? Object.fromEntries(members.map((name) => [name, response[name]])) : response);
  const [found, expected] = responses.map((response) => comparable(pick(response)));
  assert.deepEqual(
    found,
    expected,
    `${operation} ${JSON.stringify(request("TABLE"))}\n${JSON.stringify(found)}\n${JSON.stringify(expected)}`,
  );
  return found;
}

const onTable = (operation, members) => both(operation, (TableName) => ({ TableName, ...members }));

async function bothRefuse(name, operation, request) {
  const refusal = (client, TableName) =>
    client[operation](request(TableName)).then(
      () => assert.fail(`${operation} succeeded`),
      (error) => error,
    );
  const [found, expected] = [await refusal(dax, table), await refusal(http, twin)];
  assert.deepEqual([found.code, expected.name], [name, name], found.stack);
  assert.equal(found.message, `${name}: ${expected.message}`);
  return [found, expected];
}

const NUMBERS = [
  ...["0", "1", "-1", "23", "24", "256", "65536", "4294967296", "100", "1E2"],
  ...["9007199254740991", "9007199254740992", "-9007199254740993", "18446744073709551616", "9".repeat(38)],
  ...[
    "1.5",
    "1.50",
    "3.14",
    "-0.1",
    "0.30000000000000004",
    "1e30",
    "1e-7",
    "1E-130",
    "9.99E+125",
    `0.${"1".repeat(38)}`,
  ],
];
const EVERY_TYPE = {
  text: S("é ✓ 𝄞"),
  empty: S(""),
  bytes: { B: Buffer.from([0, 255, 128]) },
  yes: { BOOL: true },
  no: { BOOL: false },
  nothing: { NULL: true },
  texts: { SS: ["a", "é"] },
  numbers: { NS: ["1", "2.5", "1e30"] },
  blobs: { BS: [Buffer.from([1]), Buffer.from([2, 3])] },
  list: { L: [...NUMBERS.map(N), { L: [] }, { M: {} }] },
  map: { M: { "a.b": { L: [S("x"), { M: { deep: N(1) } }] } } },
};

async function everyTypeOfValue() {
  await onTable("putItem", { Item: { ...key("types"), ...EVERY_TYPE } });
  for (const ConsistentRead of [false, true]) {
    const { Item } = await onTable("getItem", { Key: key("types"), ConsistentRead });
    assert.equal(Object.keys(Item).length, Object.keys(EVERY_TYPE).length + 2);
  }
  const projection = {
    ProjectionExpression: "#m.#ab[1].deep, #l[2], absent, pk",
    ExpressionAttributeNames: { "#m": "map", "#ab": "a.b", "#l": "list" },
  };
  await onTable("getItem", { Key: key("types"), ...projection });
  assert.deepEqual(await onTable("getItem", { Key: key("absent") }), {});
}

async function everyFormOfNumberAsAKey() {
  for (const number of NUMBERS) {
    await onTable("putItem", { Item: { ...key("numbers", number), spelling: S(number) } });
  }
  // 1.50 has replaced 1.5, and 1E2 has replaced 100, in the cache as in the table.
  for (const [requested, spelling] of [
    ["1.5", "1.50"],
    ["100", "1E2"],
  ]) {
    assert.deepEqual((await onTable("getItem", { Key: key("numbers", requested) })).Item.spelling, S(spelling));
  }
}

async function pages() {
  const query = { KeyConditionExpression: "pk = :p", ExpressionAttributeValues: { ":p": S("numbers") }, Limit: 4 };
  for (const ScanIndexForward of [true, false]) {
    let [count, page] = [0, {}];
    do {
      page = await onTable("query", {
        ...query,
        ScanIndexForward,
        ...(page.LastEvaluatedKey && { ExclusiveStartKey: page.LastEvaluatedKey }),
      });
      count += page.Count;
    } while (page.LastEvaluatedKey);
    assert.equal(count, NUMBERS.length - 2);
  }
  // Tables may be scanned in different orders, so this compares two scans of the same one.
  const scanned = [];
  for await (const page of clientDax.daxPaginateScan({ client: dax, pageSize: 5 }, { TableName: table }))
    scanned.push(...page.Items);
  assert.deepEqual(
    comparable(scanned),
    comparable((await http.scan({ TableName: table, ConsistentRead: true })).Items),
  );
  assert.equal(scanned.length, NUMBERS.length);
}

async function expressions() {
  const values = (members) => ({
    ExpressionAttributeValues: Object.fromEntries(Object.entries(members).map(([name, value]) => [`:${name}`, value])),
  });
  await onTable("putItem", {
    Item: { ...key("edit"), n: N(1), tags: { SS: ["a", "b"] }, l: { L: [N(1)] }, gone: S("x") },
  });
  await onTable("updateItem", {
    Key: key("edit"),
    UpdateExpression:
      "SET n = n + :one, m = if_not_exists(m, :one), d = :half - n, l = list_append(l, :l) REMOVE gone ADD c :half DELETE tags :a",
    ConditionExpression:
      "n BETWEEN :half AND :one AND NOT attribute_exists(m) AND (size(tags) > :one OR n IN (:half, :one))",
    ...values({ one: N(1), half: N(0.5), l: { L: [S("two")] }, a: { SS: ["a"] } }),
    ReturnValues: "ALL_NEW",
  });
  for (const ReturnValues of ["NONE", "ALL_OLD", "UPDATED_OLD", "UPDATED_NEW"]) {
    await onTable("updateItem", {
      Key: key("edit"),
      UpdateExpression: "ADD n :one",
      ...values({ one: N(1) }),
      ReturnValues,
    });
  }
  assert.deepEqual((await onTable("getItem", { Key: key("edit") })).Item.n, N(6));
  const filtered = await onTable("query", {
    KeyConditionExpression: "pk = :p AND sk >= :zero",
    FilterExpression:
      "(begins_with(spelling, :one) OR contains(spelling, :e)) AND spelling <> :one AND attribute_type(spelling, :s)",
    ProjectionExpression: "spelling",
    ...values({ p: S("numbers"), zero: N(0), one: S("1"), e: S("E"), s: S("S") }),
    ConsistentRead: true,
  });
  assert.ok(0 < filtered.Count && filtered.Count < filtered.ScannedCount);
  await onTable("scan", { Select: "COUNT", FilterExpression: "attribute_not_exists(spelling)" });
  await onTable("deleteItem", {
    Key: key("edit"),
    ConditionExpression: "n <= :n AND c < :n",
    ...values({ n: N(6) }),
    ReturnValues: "ALL_OLD",
  });
  assert.deepEqual(await onTable("getItem", { Key: key("edit") }), {});
}

async function batchesAndTransactions() {
  const writes = [1, 2, 3].map((sk) => ({ PutRequest: { Item: { ...key("batch", sk), [`name${sk}`]: N(sk) } } }));
  await both(
    "batchWriteItem",
    (name) => ({ RequestItems: { [name]: [...writes, { DeleteRequest: { Key: key("types") } }] } }),
    ["UnprocessedItems"],
  );
  await both(
    "transactWriteItems",
    (TableName) => ({
      TransactItems: [
        { Put: { TableName, Item: key("batch", 4) } },
        {
          Update: {
            TableName,
            Key: key("batch", 1),
            UpdateExpression: "SET v = :v",
            ExpressionAttributeValues: { ":v": N(1.25) },
          },
        },
        { Delete: { TableName, Key: key("batch", 2) } },
        { ConditionCheck: { TableName, Key: key("batch", 3), ConditionExpression: "attribute_exists(name3)" } },
      ],
    }),
    [],
  );
  const Keys = [key("types"), ...[1, 2, 3, 4].map((sk) => key("batch", sk))];
  const { Responses } = await both("batchGetItem", (name) => ({ RequestItems: { [name]: { Keys } } }), [
    "Responses",
    "UnprocessedKeys",
  ]);
  assert.deepEqual(
    Responses.TABLE.map((item) => item.sk.N),
    ["1", "3", "4"],
  );
  await both("transactGetItems", (TableName) => ({ TransactItems: Keys.map((Key) => ({ Get: { TableName, Key } })) }), [
    "Responses",
  ]);
}

async function errors() {
  const Key = key("batch", 1);
  const isNew = { ConditionExpression: "attribute_not_exists(pk)" };
  await bothRefuse("ConditionalCheckFailedException", "putItem", (TableName) => ({ TableName, Item: Key, ...isNew }));
  await bothRefuse("ResourceNotFoundException", "getItem", () => ({ TableName: "no-such-table", Key }));
  await bothRefuse("ValidationException", "updateItem", (TableName) => ({
    TableName,
    Key,
    UpdateExpression: "SET a = absent",
  }));
  const [found, expected] = await bothRefuse("TransactionCanceledException", "transactWriteItems", (TableName) => ({
    TransactItems: [
      { Put: { TableName, Item: key("never") } },
      { Delete: { TableName, Key, ...isNew, ReturnValuesOnConditionCheckFailure: "ALL_OLD" } },
    ],
  }));
  assert.deepEqual(comparable(found.cancellationReasons), comparable(expected.CancellationReasons));
  assert.deepEqual(found.cancellationReasons[1].Item.v, N(1.25));
}

// The test has written the first item with the Python client, and will read the second.
async function exchangeWithPython() {
  const { Item } = await documents.get({ TableName: table, Key: { pk: "from Python", sk: 2.5 } });
  assert.deepEqual(Item, { pk: "from Python", sk: 2.5, price: 3.14, tags: new Set(["a"]), é: [null, true] });
  await documents.put({ TableName: table, Item: { ...Item, pk: "from JavaScript" } });
  await documents.delete({ TableName: table, Key: { pk: "from Python", sk: 2.5 } });
  const copy = await dax.getItem({ TableName: table, Key: key("from JavaScript", 2.5) });
  await http.putItem({ TableName: twin, Item: copy.Item });
}

try {
  for (const step of [
    everyTypeOfValue,
    everyFormOfNumberAsAKey,
    exchangeWithPython,
    pages,
    expressions,
    batchesAndTransactions,
    errors,
  ])
    await step();
  console.log("session done");
} finally {
  dax.shutdown();
  documents.shutdown();
  http.destroy();
}
