// The newest entries of this router's request log: polled while the view is visible and not paused.

import { failureText, requests } from "./api.js";
import { alertOf, button, h, labelled, setText, stackingTable } from "./dom.js";
import { openDialog } from "./editor.js";
import { shown } from "./expressions.js";
import { count, cut, milliseconds, plural, when } from "./format.js";
import { cell, figure } from "./panel.js";

const POLL_MS = 1000;
const ROWS_MAX = 500;
const CELL_CHARACTERS_MAX = 120;
const HEADINGS = [
  "Time",
  "Operation",
  "Table",
  "Key or expression",
  "Outcome",
  "Fault",
  "Units",
  "Duration",
  "Calling line",
].map((text) => ({ text, number: ["Units", "Duration"].includes(text) }));

const longCell = (text) => h("td", { class: "said" }, cut(text, CELL_CHARACTERS_MAX));

// The log also has invalid requests, whose keys may be any JSON.
function keyText({ key }) {
  try {
    return Object.entries(key)
      .map(([name, value]) => `${name}: ${shown(value)}`)
      .join(", ");
  } catch {
    return JSON.stringify(key);
  }
}

function showDetails(entry) {
  const json = h(
    "pre",
    { tabindex: 0, role: "region", "aria-label": "Request as JSON" },
    JSON.stringify(entry, null, 2),
  );
  openDialog(`Request ${entry.number}`, [h("p", {}, h("code", {}, entry.text)), json], []);
}

function requestRow(entry) {
  const subject = [...entry.keys.map(keyText), ...Object.values(entry.expressions)].join(" · ");
  const row = labelled(
    HEADINGS,
    h(
      "tr",
      {},
      h(
        "th",
        { scope: "row" },
        button(when(entry.time_ms), () => showDetails(entry), { class: "link", title: "Open the details" }),
      ),
      cell(entry.attempt > 1 ? `${entry.operation} (attempt ${entry.attempt})` : entry.operation),
      longCell([entry.tables.join(", "), entry.index].filter(Boolean).join(" / ")),
      longCell(subject),
      h("td", { class: entry.outcome !== "ok" && "bad" }, entry.outcome, entry.hint && h("div", {}, entry.hint)),
      h("td", { class: "warn-text" }, entry.fault),
      figure(count(entry.capacity_units)),
      figure(milliseconds(entry.duration_ms)),
      longCell(entry.caller),
    ),
  );
  row.dataset.text = [...[...row.cells].map((one) => one.textContent), entry.text].join(" ").toLowerCase();
  return row;
}

export class RequestsView {
  constructor(root) {
    this.root = root;
    this.cursor = 0;
    this.hidden = 0;
    this.dropped = 0;
    this.filter = h("input", { type: "search", oninput: () => this.show() });
    this.pause = button("Pause", () => this.togglePause());
    this.trouble = alertOf("");
    this.status = h("p", { class: "more" }, "Loading…");
    const table = stackingTable(HEADINGS, []);
    this.rows = table.tBodies[0];
    this.list = h(
      "div",
      { class: "scroll", tabindex: 0, role: "region", "aria-label": "Requests", hidden: true },
      table,
    );
    root.append(
      h(
        "section",
        { class: "panel records" },
        h(
          "div",
          { class: "panel-head" },
          h("h2", {}, "Requests to this router"),
          h("div", { class: "tools" }, h("label", { class: "check" }, "Filter", this.filter), this.pause),
        ),
        this.trouble,
        this.status,
        this.list,
      ),
    );
    setInterval(() => this.poll(), POLL_MS);
  }

  togglePause() {
    this.isPaused = !this.isPaused;
    setText(this.pause, this.isPaused ? "Resume" : "Pause");
    this.show();
    this.poll();
  }

  // The cursor never reaches a restarted router: the new process refuses this page's token, and the page reloads.
  async poll() {
    if (this.root.hidden || document.hidden || this.isPaused || this.isPolling) return;
    this.isPolling = true;
    let found;
    try {
      found = await requests({ after: this.cursor, last: ROWS_MAX });
      if (!this.isPaused) this.add(found);
    } catch (error) {
      setText(this.trouble, error.status === 400 ? error.message : failureText(error));
      this.status.hidden = !this.rows.children.length;
    }
    this.isPolling = false;
    if (found?.has_more) this.poll();
  }

  add(found) {
    // The list must have no gaps, so clear it when the router has skipped to its newest entries.
    if (found.cursor > this.cursor + found.requests.length + found.hidden + found.dropped) this.rows.replaceChildren();
    this.rows.prepend(...found.requests.map(requestRow).reverse());
    while (this.rows.children.length > ROWS_MAX) this.rows.lastChild.remove();
    this.cursor = found.cursor;
    this.hidden += found.hidden;
    this.dropped += found.dropped;
    setText(this.trouble, "");
    this.status.hidden = false;
    this.show();
  }

  show() {
    const words = this.filter.value.toLowerCase().split(/\s+/);
    const rows = [...this.rows.rows];
    for (const row of rows) row.hidden = !words.every((word) => row.dataset.text.includes(word));
    const matching = rows.filter((row) => !row.hidden).length;
    this.list.hidden = matching === 0;
    const all = rows.length < ROWS_MAX ? plural(rows.length, "request") : `the newest ${ROWS_MAX} requests`;
    setText(
      this.status,
      [
        this.isPaused ? "Paused" : "Watching",
        matching < rows.length ? `${matching} of ${all}` : all,
        this.hidden && `${count(this.hidden)} hidden, because you may not read their tables or a KMS key is unusable`,
        this.dropped && `${count(this.dropped)} dropped from the full log before this page read them`,
      ]
        .filter(Boolean)
        .join(" · "),
    );
  }
}
