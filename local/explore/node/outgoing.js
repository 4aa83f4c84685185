// Observes what a call hands to others than DynamoDB: its calls of mocks, and its other HTTP requests.

const { channel } = require("node:diagnostics_channel");
const { types } = require("node:util");
const { snapshotOf } = require("./values.js");

const requests = channel("http.client.request.start");
// The mocks that test code has created or used
const mocks = new Set();

// It accepts the functions of jest, vitest and sinon, and the clients of aws-sdk-client-mock.
function noteMock(value) {
  if (Object(value) !== value || types.isProxy(value)) return;
  const mock = typeof value === "function" ? value : Object.getOwnPropertyDescriptor(value, "send")?.value;
  if (typeof mock === "function" && (mock._isMockFunction === true || mock.isSinonProxy === true)) mocks.add(mock);
}

const callsOf = (mock) => mock.mock?.calls ?? mock.args;

// Returns a function that stops watching, and returns the arguments of each call since now.
function watchOutgoing(isOwn) {
  const counts = new Map([...mocks].map((mock) => [mock, callsOf(mock).length]));
  const sent = [];
  const onRequest = (message) => {
    const isForDynamoDb = message.request.getHeader("x-amz-target")?.startsWith("DynamoDB");
    if (isOwn() && !isForDynamoDb) sent.push(message.request.method);
  };
  requests.subscribe(onRequest);
  return () => {
    requests.unsubscribe(onRequest);
    return [...sent, ...[...counts].flatMap(([mock, count]) => callsOf(mock).slice(count))].map((one) =>
      snapshotOf(one),
    );
  };
}

module.exports = { forgetMocks: () => mocks.clear(), noteMock, watchOutgoing };
