// The cache nodes and their two caches: polled while the view is visible.

import { dax, failureText, flushDax } from "./api.js";
import { h, setText } from "./dom.js";
import { bytes, clock, count } from "./format.js";
import { cell, figure, Panel, PolledView } from "./panel.js";

const FIGURES = ["Hit rate", "Hits", "Misses", "Entries", "Size", "Limit", "Evictions", "TTL"];
/** @type {[number, string][]} */
const TIME_UNITS = [
  [3_600_000, "h"],
  [60_000, "min"],
  [1000, "s"],
  [1, "ms"],
];
const ZERO_TTL = { item_cache: "no expiry", query_cache: "off" };

// Formats a TTL in the largest unit that represents it exactly.
function ttlText(cache, ttlMs) {
  if (!ttlMs) return ttlMs === null ? "–" : ZERO_TTL[cache];
  const [unit, name] = TIME_UNITS.find(([one]) => ttlMs % one === 0);
  return `${ttlMs / unit} ${name}`;
}

const nodeRow = (node) =>
  h(
    "tr",
    {},
    h("th", { scope: "row" }, node.id),
    cell(node.az),
    cell(node.role ?? "–"),
    h("td", { class: node.reason && "said bad" }, node.reason ? `${node.state}: ${node.reason}` : node.state),
    cell(node.endpoint),
    figure(node.connections === null ? "–" : count(node.connections)),
  );

const cacheRow = (name, cache, one) =>
  h(
    "tr",
    {},
    h("th", { scope: "row" }, name),
    [
      one.hit_rate === null ? "–" : `${(100 * one.hit_rate).toFixed(1)}%`,
      count(one.hits),
      count(one.misses),
      count(one.entries),
      bytes(one.bytes),
      bytes(one.bytes_max),
      count(one.evictions),
      ttlText(cache, one.ttl_ms),
    ].map(figure),
  );

const cacheRows = (report, cache) =>
  [...report.nodes, { id: "Total", ...report.total }]
    .filter((one) => one[cache])
    .map((one) => cacheRow(one.id, cache, one[cache]));

export class DaxView extends PolledView {
  constructor(root) {
    super(root, dax);
    this.outcome = h("span", { role: "status" });
    this.button = h("button", { type: "button", onclick: () => this.flush() }, "Flush both caches");
    // The content stays hidden in a cluster without DAX, and for a principal that may not see the report.
    this.content = h("div", { class: "dax", hidden: true }, h("div", { class: "tools" }, this.button, this.outcome));
    root.append(this.trouble, this.content);
    this.nodes = new Panel(
      this.content,
      "Cache nodes",
      ["Node", "AZ", "Role", "State", "Endpoint", "Connections"],
      ["Connections"],
    );
    this.items = new Panel(this.content, "Item cache", ["Node", ...FIGURES], FIGURES);
    this.queries = new Panel(this.content, "Query cache", ["Node", ...FIGURES], FIGURES);
    this.isFlushing = false;
  }

  errorText(error) {
    return this.content.hidden ? error.message : failureText(error);
  }

  show(report) {
    setText(this.trouble, "");
    this.content.hidden = false;
    this.nodes.show(report.nodes.map(nodeRow), `Endpoint for DAX clients: ${report.endpoint}`);
    this.items.show(
      cacheRows(report, "item_cache"),
      "Serves GetItem and BatchGetItem. Counters reset when a node restarts.",
    );
    this.queries.show(cacheRows(report, "query_cache"), "Serves Query and Scan. Writes do not update it.");
  }

  // The button stays enabled during the flush, because a disabled button loses the focus.
  async flush() {
    if (this.isFlushing) return;
    this.isFlushing = true;
    this.showOutcome("Flushing…", "more");
    try {
      await flushDax();
      this.showOutcome(`Flushed at ${clock(Date.now())}.`, "more");
    } catch (error) {
      this.showOutcome(error.message, "error");
    }
    this.isFlushing = false;
  }

  showOutcome(text, style) {
    this.outcome.className = style;
    setText(this.outcome, text);
  }
}
