// The dialog that saves all pages of a result as a file. Invariant: a partial result is saved only on request, and its
// file name says so.

import { button, field, h, options, setText } from "./dom.js";
import { openDialog, STAY_OPEN } from "./editor.js";
import { collect, csvLines, DOWNLOAD_BYTES_MAX, DOWNLOAD_ITEMS_MAX, jsonLines } from "./files.js";
import { bytes, plural } from "./format.js";

// The browser reads the file from its URL after the click has returned.
const URL_KEPT_MS = 60_000;
const FORMATS = {
  json: {
    label: "JSON",
    type: "application/json",
    lines: jsonLines,
    note: "DynamoDB JSON with one item per line. It keeps all types, and trizone import reads it.",
  },
  csv: {
    label: "CSV",
    type: "text/csv",
    lines: csvLines,
    note: "Text that looks like a formula or another type gets a leading ', which trizone import removes. It restores all types.",
  },
};

function save(name, type, lines) {
  const href = URL.createObjectURL(new Blob(lines, { type }));
  h("a", { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), URL_KEPT_MS);
}

// `pages(signal)` returns the responses to save. In CSV, the columns of `keys` come first.
export function askToDownload(name, keys, pages) {
  const note = h("p", { class: "more" }, FORMATS.json.note);
  const format = h(
    "select",
    { onchange: () => setText(note, FORMATS[format.value].note) },
    options(Object.keys(FORMATS), (one) => FORMATS[one].label),
  );
  const status = h(
    "p",
    { role: "status" },
    `Downloads all pages, up to ${plural(DOWNLOAD_ITEMS_MAX, "item")} or ${bytes(DOWNLOAD_BYTES_MAX)}.`,
  );
  let result = null;
  const start = button(
    "Download",
    () =>
      guard(async (signal) => {
        if (!result) {
          result = await collect(pages(signal), (count) => setText(status, `Read ${plural(count, "item")}…`));
          signal.throwIfAborted();
          if (!result.isComplete) {
            setText(
              status,
              `The result exceeds the limit of ${plural(DOWNLOAD_ITEMS_MAX, "item")} or ${bytes(DOWNLOAD_BYTES_MAX)}. To save a whole table, run: trizone export TABLE FILE`,
            );
            status.className = "warn-text";
            setText(start, `Download the first ${plural(result.items.length, "item")}`);
            return STAY_OPEN;
          }
        }
        const { type, lines } = FORMATS[format.value];
        save(
          `${name}${result.isComplete ? "" : `-first-${result.items.length}`}.${format.value}`,
          type,
          lines(result.items, keys),
        );
      }),
    { class: "primary" },
  );
  const guard = openDialog("Download results", [field("Format", format), note, status], [start]);
}
