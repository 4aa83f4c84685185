// Observes what the application does with a response. `Use` in the pytest plugin's callers.py describes the uses.

const RESTS = ["LastEvaluatedKey", "NextToken", "UnprocessedKeys", "UnprocessedItems"];
const READING_FIRST = ["0", "shift", "at"];
const STOPPING_EARLY = ["find", "some"];

// Returns a stand-in for a response, which adds to the array `uses`. `isTest` says whether test code is running.
function watch(response, uses, isTest) {
  const note = (use) => uses.includes(use) || uses.push(use);
  const original = response.Items;
  const items =
    original &&
    new Proxy(original, {
      get(target, name) {
        if (uses.includes("all items") || isTest()) note("all items");
        else if (name === "length") note("counted items");
        else if (READING_FIRST.includes(name)) note("first item");
        else if (STOPPING_EARLY.includes(name)) note("some items");
        else if (name === Symbol.iterator) return () => iterate(target, note);
        else if (name !== "then") note("all items");
        // A method's own reads are no further uses.
        return typeof target[name] === "function" && name !== "constructor" ? target[name].bind(target) : target[name];
      },
    });
  const members = { Items: "took items", Count: "counted items", Attributes: "read attributes" };
  const read = (name) => {
    const use = RESTS.includes(name) ? "checked rest" : Object.hasOwn(members, name) && members[name];
    if (use) note(isTest() ? "passed on" : use);
  };
  return new Proxy(response, {
    get: (target, name) => (read(name), name === "Items" && target.Items === original ? items : target[name]),
    has: (target, name) => (read(name), name in target),
    ownKeys: (target) => (note("passed on"), Reflect.ownKeys(target)),
  });
}

function* iterate(items, note) {
  note("some items");
  yield* items;
  note("all items");
}

// Changes the error of a transaction that had a conflict into that of one whose condition has failed.
function turnIntoFailedCondition(error) {
  for (const reason of error?.CancellationReasons ?? []) {
    if (reason.Code !== "TransactionConflict") continue;
    Object.assign(reason, { Code: "ConditionalCheckFailed", Message: "The conditional request failed" });
    error.message = error.message.replace("TransactionConflict", reason.Code);
  }
}

module.exports = { turnIntoFailedCondition, watch };
