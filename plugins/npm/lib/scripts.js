// Evaluates the configuration scripts of jest-dynamodb and jest-dynalite, and turns their tables into a seed.

const path = require("node:path");
const { pathToFileURL } = require("node:url");
const { types } = require("node:util");
const { TrizoneError } = require("./errors.js");

/** The server explains what to do with a Serverless Framework script. @param {string} file */
const isScript = (file) => /^(?!serverless\.).*\.[cm]?[jt]s$/.test(path.basename(file));
/** @param {any} value */
const resultOf = async (value) => (typeof value === "function" ? value() : value);
/** @param {any} data */
const base64 = (data) => Buffer.from(data).toString("base64");

/** Converts a value to DynamoDB JSON. @param {any} value @param {string} name @returns {any} */
function marshal(value, name) {
  const kind = Object.prototype.toString.call(value).slice("[object ".length, -1);
  if (value === null) return { NULL: true };
  if (kind === "String") return { S: value };
  if (kind === "Boolean") return { BOOL: value };
  if (kind === "BigInt" || Number.isFinite(value)) return { N: String(value) };
  if (types.isUint8Array(value) || types.isArrayBuffer(value)) return { B: base64(value) };
  if (Array.isArray(value)) return { L: Array.from(value, (member, index) => marshal(member, `${name}[${index}]`)) };
  // Version 2 of the SDK has a class of its own for sets.
  if (kind === "Set" || value?.wrapperName === "Set") {
    const members = [...(kind === "Set" ? value : value.values)].map((member) => marshal(member, name));
    const type = ["S", "N", "B"].find((key) => members.length && members.every((member) => key in member));
    if (!type) throw new Error(`${name} must be a non-empty set of only strings, numbers or buffers`);
    return { [`${type}S`]: members.map((member) => member[type]) };
  }
  if (kind !== "Object" && kind !== "Map") throw new Error(`DynamoDB cannot store ${name} (${kind})`);
  const entries = (kind === "Map" ? [...value] : Object.entries(value)).filter(([, member]) => member !== undefined);
  return { M: Object.fromEntries(entries.map(([key, member]) => [key, marshal(member, `${name}.${key}`)])) };
}

/**
 * The configuration that a script exports, its tables with their `items`, and its elements of the `seed` argument of `reset`.
 * @param {string} file @param {(file: string) => unknown} load
 */
async function evaluate(file, load = require) {
  try {
    const exported = await resultOf(() => load(file)).catch((error) =>
      /^ERR_REQUIRE_/.test(error.code) ? import(pathToFileURL(file).href) : Promise.reject(error),
    );
    const config = await resultOf(exported.default ?? exported);
    const listed = await resultOf(config?.tables ?? (config?.basePort && []));
    if (!Array.isArray(listed)) throw new Error("it must export an object with a list named tables");
    const tables = listed.map(({ data, ...table }) => table);
    const filled = listed.map(({ data, ...table }) => {
      const items = marshal(data || [], `${table.TableName}.data`).L?.map((/** @type {any} */ row) => row.M);
      if (!items?.every(Boolean)) throw new Error(`${table.TableName}.data must be a list of objects`);
      return { ...table, items };
    });
    const files = filled
      .filter(({ items }) => items.length)
      .map(({ TableName, items }) => ({ [`${TableName}.json`]: base64(JSON.stringify({ Items: items })) }));
    const definitions = { [`${path.basename(file)}.json`]: base64(JSON.stringify({ tables })) };
    return { config, tables: filled, seed: tables.length ? [definitions, ...files] : [] };
  } catch (/** @type {any} */ error) {
    throw new TrizoneError(`${file}: cannot read the seed: ${error?.message ?? error}`, "", 400);
  }
}

module.exports = { evaluate, isScript };
