// The partitions as a family tree with their range, size and load, and a button that splits each.
// Invariant: rows are kept while the tree has the same shape, so that a button keeps the focus and receives its click.

import { splitPartition } from "./api.js";
import { button, h, setText, svg } from "./dom.js";
import { openDialog } from "./editor.js";
import { bytes, count, plural, when } from "./format.js";

const LINES = { "│": "through", "├": "fork", "└": "last" };
// The column headings and their CSS classes.
const HEADINGS = {
  Partition: "",
  "Hash range": "range",
  Hashes: "wide",
  Share: "number",
  Size: "number",
  "Ops/s": "number",
  CPU: "number wide",
  Origin: "origin",
};
// The minimum width, which keeps the bar of a very narrow range visible.
const BAR_PERCENT_MIN = 0.5;

const toInteger = (hash) => BigInt(`0x${hash}`);
const percentOf = (hash) => (100 * Number(toInteger(hash))) / 2 ** 128;
const middleOf = (one) =>
  ((toInteger(one.first_hash) + toInteger(one.last_hash) + 1n) / 2n).toString(16).padStart(32, "0");
const shown = (value, text) => (value === null ? "–" : text(value));

function bar(kind, firstHash, lastHash) {
  const width = Math.max(BAR_PERCENT_MIN, percentOf(lastHash) - percentOf(firstHash));
  return svg("rect", {
    class: kind,
    x: `${Math.min(percentOf(firstHash), 100 - width)}%`,
    width: `${width}%`,
    height: "100%",
  });
}

export class Family {
  constructor(root, total) {
    this.root = root;
    this.total = total;
    this.shape = "";
  }

  update({ family, partitions_max: limit }) {
    const shape = JSON.stringify(family.map((one) => [one.id, one.pending_split]));
    if (shape !== this.shape) this.build(shape, family);
    const pending = family.filter((one) => one.pending_split).length;
    setText(this.total, family.length ? `${plural(family.length, "partition")} of at most ${limit}` : "");
    for (const one of family) {
      const { size, operations, cpu, split } = this.rows.get(one.id);
      setText(size, shown(one.size_bytes, bytes));
      setText(operations, shown(one.operations_per_s, count));
      setText(
        cpu,
        shown(one.cpu_percent, (percent) => `${Math.round(percent)}%`),
      );
      split.disabled = one.pending_split !== null || family.length + pending >= limit;
    }
  }

  build(shape, family) {
    const focused = this.root.contains(document.activeElement) && document.activeElement.id;
    this.shape = shape;
    this.rows = new Map(family.map((one) => [one.id, buildRow(one)]));
    const headings = Object.entries(HEADINGS).map(([text, kind]) => h("th", { scope: "col", class: kind }, text));
    this.root.replaceChildren(
      h(
        "table",
        {},
        h("thead", {}, h("tr", {}, headings, h("th", { scope: "col" }, h("span", { class: "unseen" }, "Actions")))),
        h(
          "tbody",
          {},
          [...this.rows.values()].map((row) => row.element),
        ),
      ),
    );
    this.root.style.setProperty("--depth-max", Math.max(0, ...family.map((one) => one.branch.length)));
    if (focused) document.getElementById(focused)?.focus({ preventScroll: true });
  }
}

function buildRow(one) {
  const [size, operations, cpu] = ["number", "number", "number wide"].map((kind) => h("td", { class: kind }));
  const split = button("Split", () => askToSplit(one), {
    id: `split-${one.id}`,
    "aria-label": `Split partition ${one.id}`,
  });
  const plan = one.pending_split;
  const hashes = `${one.first_hash.slice(0, 8)}–${one.last_hash.slice(0, 8)}`;
  const element = h(
    "tr",
    {},
    h(
      "th",
      { scope: "row" },
      h(
        "span",
        { class: "branch" },
        [...one.branch].map((line) => h("span", { class: LINES[line] })),
      ),
      `${one.id}`,
    ),
    h(
      "td",
      { class: "range" },
      svg(
        "svg",
        { role: "img", "aria-label": hashes },
        bar("owned", one.first_hash, one.last_hash),
        plan && bar("leaving", plan.first_hash, one.last_hash),
      ),
    ),
    h("td", { class: "wide", title: `${one.first_hash}–${one.last_hash}` }, h("code", {}, hashes)),
    h("td", { class: "number" }, one.share < 0.001 ? "<0.1%" : `${(100 * one.share).toFixed(1)}%`),
    size,
    operations,
    cpu,
    h(
      "td",
      { class: "origin" },
      h("span", {}, one.parent && `Split from ${one.parent} at ${when(one.created_at_ms)} ${one.cause}`),
      plan && h("span", { class: "warn-text" }, `Being split ${one.pending_cause}, creating ${plan.child}`),
    ),
    h("td", {}, h("div", { class: "buttons" }, split)),
  );
  element.style.setProperty("--depth", one.branch.length);
  return { element, size, operations, cpu, split };
}

// The request names the middle of the range that the page shows, so sending it twice splits only once.
function askToSplit(one) {
  const request = { partition: one.id, first_hash: middleOf(one) };
  const split = button("Split partition", () => guard(() => splitPartition(request)), { class: "primary" });
  const warning = `A new partition takes the upper half of the hash range of partition ${one.id}, in all tables. Its shard in every stream closes and gets two children. A split cannot be undone.`;
  const guard = openDialog(`Split partition ${one.id}`, [h("p", {}, warning)], [split]);
}
