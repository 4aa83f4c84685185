// Items as the lines of a file, in the formats of `trizone export` (cli/transfer/writers.py). Pure.
// Invariant: a string never becomes a spreadsheet formula, and a number keeps all its digits.

import { attributeOf, columnsOf } from "./expressions.js";

// A download is assembled in the browser's memory.
export const DOWNLOAD_ITEMS_MAX = 100_000;
export const DOWNLOAD_BYTES_MAX = 64 * 1024 * 1024;
// Excel opens at most this many columns. If attribute names are data, the number of cells is quadratic.
const COLUMNS_MAX = 16_384;
const CELLS_MAX = 20_000_000;
const FORMULA_START = /^[=+\-@\t\r]/;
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
  const rows = items.map((item) => csvLine(columns.map((name) => csvField(attributeOf(item, name)))));
  return [BYTE_ORDER_MARK, csvLine(columns.map(asText)), ...rows];
}

const asText = (text) => (FORMULA_START.test(text) ? `'${text}` : text);

function csvField(value) {
  if (value === undefined) return "";
  const [[type, inner]] = Object.entries(value);
  if (type === "S" || type === "B") return asText(inner);
  if (type === "N") return inner;
  return type === "NULL" ? "" : JSON.stringify(type === "BOOL" ? inner : value);
}

function csvLine(fields) {
  // A spreadsheet may also split at semicolons and tabs, and the text after one could be a formula.
  const line = fields.map((text) => (/[",;\t\r\n]/.test(text) ? `"${text.replaceAll('"', '""')}"` : text)).join(",");
  // CSV readers skip an empty line, so write an empty quoted field instead.
  return `${line || '""'}\r\n`;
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
