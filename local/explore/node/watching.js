// Observes what the application does with a response. `Use` in the pytest plugin's callers.py describes the uses.

const { copy, standIns } = require("./values.js");

const RESTS = ["LastEvaluatedKey", "NextToken", "UnprocessedKeys", "UnprocessedItems"];
const MEMBERS = { Items: "took items", Count: "counted items", Attributes: "read attributes" };
const READING_FIRST = ["0", "shift", "at", "pop"];
const STOPPING_EARLY = ["find", "some"];

function standIn(target, handler) {
  const proxy = new Proxy(target, handler);
  standIns.add(proxy);
  return proxy;
}

// Returns a stand-in for a response, which adds to the set `uses`. `isTest` says whether test code is running.
function watch(response, limit, uses, isTest) {
  const original = response.Items;
  const items = original && watchItems(original, limit, uses, isTest);
  const read = (name) => {
    const use = RESTS.includes(name) ? "checked rest" : Object.hasOwn(MEMBERS, name) && MEMBERS[name];
    if (use) uses.add(isTest() ? "passed on" : use);
  };
  return standIn(response, {
    get(target, name) {
      read(name);
      // A frozen object must return its own members.
      return name === "Items" && target.Items === original && !Object.isFrozen(target) ? items : target[name];
    },
    has(target, name) {
      read(name);
      return name in target;
    },
    ownKeys(target) {
      uses.add("passed on");
      return Reflect.ownKeys(target);
    },
  });
}

function watchItems(items, limit, uses, isTest) {
  function* iterate() {
    uses.add("some items");
    yield* items;
    uses.add("all items");
  }
  function slice(start, end) {
    uses.add(end === limit - 1 ? "cut last item" : "all items");
    return items.slice(start, end);
  }
  return standIn(items, {
    get(target, name) {
      if (uses.has("all items") || isTest()) uses.add("all items");
      else if (name === Symbol.iterator) return iterate;
      else if (name === "slice") return slice;
      else if (name === "length") uses.add("counted items");
      else if (READING_FIRST.includes(String(name))) uses.add("first item");
      else if (STOPPING_EARLY.includes(String(name))) uses.add("some items");
      else if (name !== "then") uses.add("all items");
      // A method's own reads are no further uses.
      return typeof target[name] === "function" && name !== "constructor" ? target[name].bind(target) : target[name];
    },
  });
}

const cloning = new WeakSet();

// Lets the `structuredClone` of a global object accept stand-ins, although it refuses other proxies.
function allowCloning(global) {
  const original = global.structuredClone;
  if (!original || cloning.has(original)) return;
  global.structuredClone = (value, options) => {
    try {
      return original(value, options);
    } catch {
      return original(copy(value), options);
    }
  };
  cloning.add(global.structuredClone);
}

module.exports = { allowCloning, RESTS, watch };
