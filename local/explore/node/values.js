// Copies the arguments of a call, and describes its result.

const { types } = require("node:util");

const DEPTH_MAX = 8;
const PARTS_MAX = 5_000;

const isObject = (value) => typeof value === "object" && value !== null;
const isPlain = (value) => isObject(value) && !Object.getPrototypeOf(Object.getPrototypeOf(value) ?? value);

// The stand-ins of watching.js, which are the only proxies that are safe to look into
const standIns = new WeakSet();
const isOpaque = (value) => types.isProxy(value) && !standIns.has(value);

// Copies plain data. Instances of classes, such as clients, and functions are shared between the copies.
function copy(value, copies = new Map()) {
  if (copies.has(value)) return copies.get(value);
  if (types.isMap(value) || types.isSet(value)) return Reflect.construct(value.constructor, [copy([...value], copies)]);
  if (isOpaque(value) || !(Array.isArray(value) || isPlain(value))) return value;
  const clone = Array.isArray(value) ? value.slice() : Object.create(Object.getPrototypeOf(value));
  copies.set(value, clone);
  for (const key of Reflect.ownKeys(value)) clone[key] = copy(value[key], copies);
  return clone;
}

// Returns a value as JSON data. No getter or `toJSON` is called, as the application's own could send a request.
function snapshotOf(value, depth = 0, budget = { parts: PARTS_MAX }) {
  if (Object(value) !== value)
    return typeof value === "bigint" || typeof value === "symbol" ? String(value) : (value ?? null);
  if (isOpaque(value) || !isObject(value) || depth > DEPTH_MAX || budget.parts-- < 0) return "an object";
  if (types.isDate(value)) return Date.prototype.toJSON.call(value);
  if (types.isArrayBufferView(value)) return `${value.byteLength} bytes`;
  const inner = (member) => snapshotOf(member, depth + 1, budget);
  if (types.isMap(value) || types.isSet(value)) return [...value].map(inner);
  // The response of `fetch`, as Hono and Next.js return it
  if (Object.prototype.toString.call(value) === "[object Response]") return { statusCode: value.status };
  const members = Object.entries(Object.getOwnPropertyDescriptors(value)).filter(([, one]) => one.enumerable);
  const data = Object.fromEntries(members.map(([name, one]) => [name, one.value]));
  if (depth === 0 && typeof data.statusCode === "number") return httpResponseOf(data, inner);
  const entries = Object.entries(data).map(([name, member]) => [name, inner(member)]);
  // An array of dynamoose also has its page token.
  return Array.isArray(value) && value.length === entries.length
    ? Array.from(value, (_, at) => entries[at][1])
    : Object.fromEntries(entries);
}

// The values of headers would differ between runs, so only their names are kept.
function httpResponseOf(response, inner) {
  // Fastify's response has `raw` objects, and further copies of its body.
  const { statusCode, headers, body, raw, ...others } = response;
  const names = Object.keys(headers ?? {}).map((name) => [name, true]);
  const result = { ...(raw ? {} : inner(others)), statusCode, headers: Object.fromEntries(names) };
  try {
    return { ...result, body: inner(JSON.parse(body)) };
  } catch {
    return { ...result, body: inner(body || null) };
  }
}

module.exports = { copy, snapshotOf, standIns };
