// The Streams view: triggers with their lag and errors, and streams with their sizes. It updates while it is visible.

import { triggers } from "./api.js";
import { h } from "./dom.js";
import { bytes, count, listed, milliseconds, when } from "./format.js";
import { cell, figure, Panel } from "./panel.js";

const POLL_MS = 1000;
const NUMBERS = ["Lag", "Delivered", "Discarded", "Errors", "Size"];
const TRIGGERS = ["Table", "Function", "State", "Worker", "Lag", "Delivered", "Discarded", "Errors", "Last message"];
const STREAMS = ["Table", "Region", "Created", "View type", "Status", "Size", "Open shards"];

function triggerRow(one) {
  const fails = Boolean(one.problem) || one.result.startsWith("PROBLEM");
  // An enabled trigger that delivers nothing must not look healthy.
  const trouble =
    !one.state.startsWith("Disabl") && (fails ? "Failing" : one.state === "Enabled" && !one.worker && "Not running");
  const earlier =
    !fails &&
    one.errors > 0 &&
    h("div", { class: "more" }, `Last error, ${when(one.last_error_at_ms)}: ${one.last_error}`);
  return h(
    "tr",
    {},
    h("th", { scope: "row", title: `${one.id} in ${one.region}` }, one.table),
    cell(one.function),
    h("td", { class: trouble && "bad" }, trouble || one.state),
    cell(one.worker || "–"),
    [milliseconds(one.lag_ms), count(one.delivered), count(one.discarded), count(one.errors)].map(figure),
    h("td", { class: fails ? "said bad" : "said" }, one.problem || one.last_message, earlier),
  );
}

function shardCell({ open_shards: open, unread_partitions: unread, warning }) {
  if (!open) return cell("none");
  if (!warning)
    return cell(
      `${open}, ${unread.length === open ? "no consumer" : unread.length ? `${unread.length} unread` : "all read"}`,
    );
  return h(
    "td",
    { class: "said warn-text" },
    warning,
    h("div", { class: "more" }, `Unread in ${unread.length > 1 ? "partitions" : "partition"} ${listed(unread)}`),
  );
}

const streamRow = (one) =>
  h(
    "tr",
    {},
    h("th", { scope: "row" }, one.table),
    [one.region, one.label, one.view, one.status].map(cell),
    figure(bytes(one.size_bytes)),
    shardCell(one),
  );

export class StreamsView {
  constructor(root) {
    this.root = root;
    this.triggers = new Panel(root, "Triggers", TRIGGERS, NUMBERS);
    this.streams = new Panel(root, "Streams", STREAMS, NUMBERS);
    this.pollAt = 0;
  }

  update({ streams }) {
    if (this.root.hidden || document.hidden) return;
    const held = Object.entries(streams.node_bytes)
      .map(([node, size]) => `${node} ${bytes(size)}`)
      .join(", ");
    const empty = streams.is_hidden
      ? "Streams are hidden, because your policies do not let you describe all tables."
      : "No table has a stream.";
    this.streams.show(
      streams.largest.map(streamRow),
      streams.largest.length ? `Uncompressed size of stream records per node: ${held}` : empty,
    );
    if (performance.now() >= this.pollAt) this.load();
  }

  async load() {
    this.pollAt = Infinity;
    try {
      const rows = (await triggers()).triggers.map(triggerRow);
      this.triggers.show(
        rows,
        rows.length ? "" : "No triggers. Add one with: trizone trigger add TABLE file.py:handler",
      );
    } catch (error) {
      this.triggers.show([], error.message);
    }
    this.pollAt = performance.now() + POLL_MS;
  }
}
