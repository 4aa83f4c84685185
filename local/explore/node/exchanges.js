// Follows one operation of an AWS SDK in a test, from its parameters to its response. callers.js calls the methods.

const { Call } = require("./calls.js");
const { callingFile } = require("./stacks.js");
const { snapshotOf } = require("./values.js");
const { RESTS, watch } = require("./watching.js");

const BODY_BYTES_MAX = 16_384;
const WITH_REST = /^(Query|Scan|ExecuteStatement|Batch(Get|Write)Item)$/;

class Exchange {
  // Whether nothing has waited for the promise that the application got. callers.js sets it.
  isIgnored = () => false;
  #call = Call.current;
  #uses = new Set();
  #release = () => {};
  #test;
  #operation;
  #stack;
  #limit;
  #id;
  #body = "";
  #isSetup;
  // The members of the response that the result of its call is searched for
  #response;

  // `test` is the running test of explorer.js.
  constructor(test, operation, stack) {
    [this.#test, this.#operation, this.#stack, this.#isSetup] = [test, operation, stack, test.isInSetup];
    if (WITH_REST.test(operation)) this.#call?.watchResult();
  }

  // Resolves to the parameters to change, if any.
  async changesTo({ ClientRequestToken, IndexName, Limit }) {
    [this.#limit, this.#release] = [Limit, this.#call?.hold() ?? this.#release];
    const parameters = { ClientRequestToken, IndexName };
    return this.#call?.channel?.ask({ type: "parameters", operation: this.#operation, parameters });
  }

  // It is called before each attempt.
  async beforeRequest({ headers, body }, region) {
    const [test, channel] = [this.#test, this.#call?.channel];
    // `Buffer.from` would call `valueOf` on the bytes of the SDK v3, which is deprecated.
    const text = typeof body === "string" ? body : new TextDecoder().decode(body);
    this.#id = headers["amz-sdk-invocation-id"];
    if (channel) return channel.ask({ type: "request", origin: this, region, body: text });
    this.#body = body.length <= BODY_BYTES_MAX ? text : "";
    test.exchanges.add(this);
    test.hasFakeTimers ||= Boolean(test.global.setTimeout?.clock || test.global.setTimeout?._isMockFunction);
    // The test's concurrent requests would disturb the experiments.
    await test.experiments;
  }

  // Returns what the application gets in place of the response.
  onResponse(response) {
    const [test, operation] = [this.#test, this.#operation];
    if (this.#call?.hasSucceeded) this.#uses.add("not awaited");
    const isWatched =
      test.isWatched && !this.#call?.channel && (WITH_REST.test(operation) || operation === "UpdateItem");
    if (!isWatched) return response;
    const { kind, operation: probed, position } = test.probe ?? {};
    if (kind === "empty-page" && probed === operation && ++test.pages === position) {
      Object.assign(response, { Count: 0 }, response.Items && { Items: [] });
      this.#uses.add("got empty page");
    }
    const members = Object.entries(response).filter(([name]) => RESTS.includes(name) || name === "Count");
    this.#response = snapshotOf(Object.fromEntries(members));
    const isFromApplication = this.#stack.lines.some((line) => !test.isTest(line.replace(/:\d+ in .*/, "")));
    return watch(response, this.#limit, this.#uses, () => isFromApplication && test.isTest(callingFile()));
  }

  // Returns the error. For a probe, that of a conflict is changed into that of a failed condition.
  onError(error) {
    if (this.#test.probe?.kind !== "as-failed-condition") return error;
    for (const reason of error.CancellationReasons ?? []) {
      if (reason.Code !== "TransactionConflict") continue;
      Object.assign(reason, { Code: "ConditionalCheckFailed", Message: "The conditional request failed" });
    }
    return Object.assign(error, { message: error.message.replace("TransactionConflict", "ConditionalCheckFailed") });
  }

  end() {
    this.#release();
  }

  // The origin of the request, as local/explore/messages.py reads it
  toJSON() {
    const { name, number, httpRequest, channel, isRepeatable, hasSucceeded, result } = this.#call ?? {};
    if (hasSucceeded && this.isIgnored()) this.#uses.add("not awaited");
    return {
      ...this.#stack,
      id: this.#id,
      operation: this.#operation,
      call: name && { name, number, httpRequest, isRepeatable: Boolean(isRepeatable || channel) },
      isSetup: this.#isSetup,
      uses: this.#test.isWatched ? [...this.#uses] : undefined,
      body: this.#body,
      response: result && this.#response,
    };
  }
}

module.exports = { Exchange };
