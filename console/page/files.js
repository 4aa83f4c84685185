// Items as the lines of a file, in the formats of `trizone export` (cli/transfer/writers.py). Pure.
// Invariant: `trizone import` restores every item exactly, and no string becomes a spreadsheet formula.

import { attributeOf, columnsOf } from "./expressions.js";

// A download is assembled in the browser's memory.
export const DOWNLOAD_ITEMS_MAX = 100_000;
export const DOWNLOAD_BYTES_MAX = 64 * 1024 * 1024;
// Excel opens at most this many columns and the mark. If attribute names are data, the number of cells is quadratic.
const COLUMNS_MAX = 16_383;
const CELLS_MAX = 20_000_000;
// The typed cells of services/imports/csv_cells.py.
const MARK = "(trizone)";
const SPECIAL_START = /^([=+\-@'{\s\x85]|[^ -\uffff]|$)/;
const OTHER_TYPE = /^(-?\d+(\.\d+)?([eE][+-]?\d+)?|true|false|TRUE|FALSE|null|Total|\(trizone\))$/;
const FORMATTED = /^(?=.*[0-9\uff10-\uff19])[0-9\uff10-\uff19\uff0e.,()$€£¥%+\-\u2212/: \xa0\u202f]+$/;
// Excel reads a file as UTF-8 only if it starts with this mark.
const BYTE_ORDER_MARK = "\ufeff";

const jsonLine = (Item) => `${JSON.stringify({ Item })}\n`;
export const jsonLines = (items) => items.map(jsonLine);

export function csvLines(items, keys) {
  const columns = columnsOf(items, keys);
  if (columns.length > COLUMNS_MAX || columns.length * items.length > CELLS_MAX) {
    throw new Error(
      `These items have too many different attribute names for CSV (${columns.length}). Download them as JSON.`,
    );
  }
  const rows = items.map((item) => csvLine([...columns.map((name) => csvField(attributeOf(item, name))), ""]));
  const header = [...columns.map((name) => csvField({ S: name })), MARK];
  return [BYTE_ORDER_MARK, csvLine(header), ...rows];
}

function csvField(value) {
  if (value === undefined) return "";
  const [[type, inner]] = Object.entries(value);
  if (type === "S" && !inner.includes("\0")) {
    return SPECIAL_START.test(inner) || OTHER_TYPE.test(inner) || FORMATTED.test(inner) ? `'${inner}` : inner;
  }
  if (type === "N") return inner;
  return type === "NULL" ? "null" : JSON.stringify(type === "BOOL" ? inner : value);
}

function csvLine(fields) {
  // A spreadsheet may also split at semicolons and tabs, and the text after one could be a formula.
  const quoted = (text) => (/[",;\t\r\n]| $/.test(text) ? `"${text.replaceAll('"', '""')}"` : text);
  return `${fields.map(quoted).join(",")}\r\n`;
}

// The items of `pages`, up to the limits. `isComplete` is false if any were left out. Calls `progress(count)` after each page.
export async function collect(pages, progress, itemsMax = DOWNLOAD_ITEMS_MAX, bytesMax = DOWNLOAD_BYTES_MAX) {
  const items = [];
  const encoder = new TextEncoder();
  let bytes = 0;
  for await (const page of pages) {
    for (const item of page.Items) {
      bytes += encoder.encode(jsonLine(item)).length;
      if (items.length === itemsMax || bytes > bytesMax) return { items, isComplete: false };
      items.push(item);
    }
    progress(items.length);
  }
  return { items, isComplete: true };
}
