// An application that sends messages in many ways. tests/support/outside_mock.py receives them.

const { execSync } = require("node:child_process");
const dgram = require("node:dgram");
const { once } = require("node:events");
const http = require("node:http");
const { DynamoDB } = require("@aws-sdk/client-dynamodb");

const OUTSIDE = "192.0.2.1";
const db = new DynamoDB();

async function send(path, options) {
  const request = http.request({ host: OUTSIDE, port: 8080, path, ...options }).end();
  const [response, tunnel] = await once(request, options?.method === "CONNECT" ? "connect" : "response");
  tunnel ? tunnel.destroy() : await once(response.resume(), "end");
}

async function sendDatagram() {
  const socket = dgram.createSocket("udp4");
  await new Promise((resolve) => socket.send("datagram", 8080, OUTSIDE, resolve));
  socket.close();
}

const lookup = (_name, _options, done) => setImmediate(done, null, [{ address: OUTSIDE, family: 4 }]);
const WAYS = {
  direct: () => send("/direct"),
  fetch: () => fetch(`http://${OUTSIDE}:8080/fetch`),
  named: () => send("/named", { host: "named.test", lookup }),
  datagram: sendDatagram,
  proxy: () => send("http://proxied.test/", { host: "127.0.0.1" }),
  tunnel: () => send("tunnel.test:443", { host: "127.0.0.1", method: "CONNECT" }),
  child: () => execSync("uname && sleep 0"),
};

async function add(id) {
  const update = { UpdateExpression: "ADD n :n", ExpressionAttributeValues: { ":n": { N: "5" } } };
  const key = { TableName: "orders", Key: { id: { S: id } } };
  return (await db.updateItem({ ...key, ...update, ReturnValues: "ALL_NEW" })).Attributes.n.N;
}

async function order(way) {
  await add("sold");
  await WAYS[way]?.();
}

// Alerts only if the SDK's retry has failed the condition.
async function register() {
  const item = { TableName: "orders", Item: { id: { S: "new" } } };
  await db.putItem({ ...item, ConditionExpression: "attribute_not_exists(id)" }).catch(() => send("/alert"));
}

async function reserve() {
  await db.deleteItem({ TableName: "orders", Key: { id: { S: "reserved" } } });
  await send("/kept-alive");
}

async function pay() {
  await send("/emulator", { host: "localhost" });
  return add("paid");
}

module.exports = { order, pay, register, reserve, send, WAYS };
