// Builds DynamoDB requests and values from the fields of the query builder. Pure.

import { cut, plural } from "./format.js";

// A longer list of numbers is probably a vector, and is shown in a compact form.
const NUMBERS_SHOWN_MAX = 16;

export const SORT_CONDITIONS = {
  "=": (name, [value]) => `${name} = ${value}`,
  "<": (name, [value]) => `${name} < ${value}`,
  "≤": (name, [value]) => `${name} <= ${value}`,
  ">": (name, [value]) => `${name} > ${value}`,
  "≥": (name, [value]) => `${name} >= ${value}`,
  "begins with": (name, [value]) => `begins_with(${name}, ${value})`,
  between: (name, [low, high]) => `${name} BETWEEN ${low} AND ${high}`,
};

export const FILTERS = {
  ...SORT_CONDITIONS,
  "≠": (name, [value]) => `${name} <> ${value}`,
  contains: (name, [value]) => `contains(${name}, ${value})`,
  exists: (name) => `attribute_exists(${name})`,
  "does not exist": (name) => `attribute_not_exists(${name})`,
};

export const valueCount = (condition) => ({ between: 2, exists: 0, "does not exist": 0 })[condition] ?? 1;

export const FILTER_TYPES = { S: "string", N: "number", BOOL: "boolean", B: "binary, base64" };

// Converts input text to a DynamoDB value. The router validates it, so an invalid number gets DynamoDB's own error.
export function typed(type, text) {
  return { [type]: type === "BOOL" ? text.trim().toLowerCase() === "true" : text };
}

// Assigns placeholders to the attribute names and values of an expression.
class Names {
  constructor() {
    this.names = {};
    this.values = {};
  }

  // Replaces each name in a path such as `address.lines[0]` with its placeholder.
  name(path) {
    return path
      .split(".")
      .map((step) => {
        const [, name, index] = step.match(/^(.*?)((?:\[\d+\])*)$/);
        const known = Object.keys(this.names).find((key) => this.names[key] === name);
        const key = known ?? `#n${Object.keys(this.names).length}`;
        this.names[key] = name;
        return key + index;
      })
      .join(".");
  }

  // A key attribute is not a path, so a dot is part of its name.
  key(name) {
    const key = `#k${Object.keys(this.names).length}`;
    this.names[key] = name;
    return key;
  }

  value(value) {
    const key = `:v${Object.keys(this.values).length}`;
    this.values[key] = value;
    return key;
  }
}

// `form`: table, index, partition and sort {name, type, condition, values}, filters, limit, descending, strong.
// Without a partition key value it is a Scan.
export function buildRequest(form) {
  const names = new Names();
  const request = { TableName: form.table, Limit: form.limit, ReturnConsumedCapacity: "TOTAL" };
  if (form.index) request.IndexName = form.index;
  if (form.strong) request.ConsistentRead = true;
  const isQuery = form.partition.values[0] !== "";
  if (isQuery) {
    const conditions = [
      `${names.key(form.partition.name)} = ${names.value(typed(form.partition.type, form.partition.values[0]))}`,
    ];
    if (form.sort && form.sort.values[0] !== "") {
      const values = form.sort.values.slice(0, valueCount(form.sort.condition));
      conditions.push(
        SORT_CONDITIONS[form.sort.condition](
          names.key(form.sort.name),
          values.map((text) => names.value(typed(form.sort.type, text))),
        ),
      );
    }
    request.KeyConditionExpression = conditions.join(" AND ");
    if (form.descending) request.ScanIndexForward = false;
  }
  const filters = form.filters
    .filter((filter) => filter.name.trim() !== "")
    .map((filter) => {
      const values = filter.values.slice(0, valueCount(filter.condition));
      return FILTERS[filter.condition](
        names.name(filter.name.trim()),
        values.map((text) => names.value(typed(filter.type, text))),
      );
    });
  if (filters.length) request.FilterExpression = filters.join(" AND ");
  if (Object.keys(names.names).length) request.ExpressionAttributeNames = names.names;
  if (Object.keys(names.values).length) request.ExpressionAttributeValues = names.values;
  return { operation: isQuery ? "Query" : "Scan", request };
}

// `form`: table, index, topK, conditions {name, type, value}, and the vector as plain numbers or DynamoDB JSON.
export function buildSearch(form) {
  const names = new Names();
  const elements = form.vector.replace(/"[LN]"\s*:/g, " ").match(/[^\s,"[\]{}]+/g) ?? [];
  const request = { TableName: form.table, IndexName: form.index, TopK: form.topK, ReturnConsumedCapacity: "TOTAL" };
  const conditions = form.conditions
    .filter(({ value }) => value !== "")
    .map(({ name, type, value }) => `${names.key(name)} = ${names.value(typed(type, value))}`);
  if (conditions.length) {
    Object.assign(request, {
      SearchConditionExpression: conditions.join(" AND "),
      ExpressionAttributeNames: names.names,
      ExpressionAttributeValues: names.values,
    });
  }
  return {
    operation: "SearchVectors",
    request: { ...request, SearchVector: elements.map((text) => typed("N", text)) },
  };
}

export const vectorText = (index) =>
  `${index.VectorAttribute.AttributeName}, ${plural(index.Dimensions, "dimension")}, ${index.DistanceFunction.toLowerCase().replace("_", " ")}`;

// Indented JSON with each vector on one line. The pattern includes line breaks, so it cannot match inside a string.
export const indented = (value) =>
  JSON.stringify(value, null, 2).replace(/\[\n(?: *\{\n *"N": "[^"\n]*"\n *\},?\n)+ *\]/g, (list) => {
    const elements = JSON.parse(list);
    return elements.length > NUMBERS_SHOWN_MAX ? JSON.stringify(elements) : list;
  });

// An attribute's value, or undefined. Attributes may have names such as `constructor`, which every object inherits.
export const attributeOf = (item, name) => (Object.hasOwn(item, name) ? item[name] : undefined);

// The names of all attributes of `items`: those of `keys` first, then the others in the order of their code points.
export function columnsOf(items, keys) {
  const names = new Set(items.flatMap((item) => Object.keys(item)));
  const others = [...names].filter((name) => !keys.includes(name)).sort(byCodePoints);
  return [...keys.filter((name) => names.has(name) || !items.length), ...others];
}

function byCodePoints(one, other) {
  let index = 0;
  while (index < one.length && one[index] === other[index]) index++;
  return (one.codePointAt(index) ?? -1) - (other.codePointAt(index) ?? -1);
}

export const keyNames = (table) => table.KeySchema.map((one) => one.AttributeName);

// Formats a value for display in a table cell.
export function shown(value) {
  if (value === undefined) return "";
  const [[type, inner]] = Object.entries(value);
  switch (type) {
    case "S":
    case "N":
      return inner;
    case "NULL":
      return "null";
    case "BOOL":
      return String(inner);
    case "L":
      if (inner.length > NUMBERS_SHOWN_MAX && inner.every((one) => "N" in one)) {
        return `[${inner
          .slice(0, 3)
          .map((one) => cut(one.N, 8))
          .join(", ")}, …] (${plural(inner.length, "number")})`;
      }
      return `[${inner.map(shown).join(", ")}]`;
    case "M":
      return `{${Object.entries(inner)
        .map(([name, one]) => `${name}: ${shown(one)}`)
        .join(", ")}}`;
    case "SS":
    case "NS":
    case "BS":
      return `{${inner.join(", ")}}`;
    default:
      return inner;
  }
}
