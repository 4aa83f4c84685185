// The Transactions view: open and recently ended transactions, and items in conflict. It polls while it is visible.

import { transactions } from "./api.js";
import { h, setText, stackingTable } from "./dom.js";
import { clock, listed, milliseconds, when } from "./format.js";

const POLL_MS = 1000;
const number = (text) => h("td", { class: "number" }, text);
const shortId = (id) => h("th", { scope: "row" }, h("code", { title: id }, `…${id.slice(-8)}`));

function keyText(item) {
  if (!item.key) return item.key_hex;
  return Object.entries(item.key)
    .map(([name, value]) => `${name}=${Object.values(value)[0]}`)
    .join(" ");
}

const itemText = (item) => `${item.table || "(deleted)"} ${keyText(item)}`;

function openRow(one) {
  const left = one.items - one.first_items.length;
  const items = [...one.first_items.map(itemText), left > 0 ? `and ${left} more` : ""].filter(Boolean);
  const waits = one.unheard.length ? `, no reachable leader for partition ${listed(one.unheard)}` : "";
  return h(
    "tr",
    {},
    shortId(one.id),
    h("td", {}, clock(one.began_at_ms)),
    number(milliseconds(one.locked_ms)),
    h("td", {}, listed(one.partitions)),
    h(
      "td",
      {},
      items.map((text) => h("div", {}, text)),
    ),
    h("td", { class: one.is_stalled && "bad" }, one.is_stalled ? `stalled${waits}` : "in progress"),
  );
}

const endedRow = (one) =>
  h(
    "tr",
    {},
    shortId(one.id),
    h("td", {}, when(one.ended_at_ms)),
    h("td", {}, one.ending),
    h("td", { class: "said" }, listed(one.tables)),
    number(milliseconds(one.locked_ms)),
    h("td", {}, listed(one.partitions)),
  );

const contendedRow = (one) =>
  h(
    "tr",
    {},
    h("th", { scope: "row" }, one.item.table || "(deleted)"),
    h("td", {}, keyText(one.item)),
    h("td", {}, one.item.region),
    number(`${one.conflicts}`),
  );

const PANELS = [
  {
    id: "open",
    title: "Open",
    none: "No transaction currently holds a lock.",
    row: openRow,
    headings: ["Transaction", "Started", "Locked for", "Partitions", "Items", "State"],
    numbers: ["Locked for"],
  },
  {
    id: "ended",
    title: "Recently ended",
    none: "No multi-partition transaction has ended since the nodes started.",
    row: endedRow,
    headings: ["Transaction", "Ended", "Outcome", "Tables", "Locked for", "Partitions"],
    numbers: ["Locked for"],
  },
  {
    id: "contended",
    title: "Items in conflict",
    none: "No request has conflicted with a transaction's lock.",
    row: contendedRow,
    headings: ["Table", "Key", "Region", "Conflicts"],
    numbers: ["Conflicts"],
  },
];

export class TransactionsView {
  constructor(root) {
    this.root = root;
    this.summary = h("p", { class: "more", role: "status" }, "Loading…");
    this.panels = new Map(
      PANELS.map((panel) => [
        panel.id,
        h("div", { class: "scroll", tabindex: 0, role: "region", "aria-label": panel.title }),
      ]),
    );
    root.append(
      h("section", { class: "panel" }, h("h2", {}, "Transactions"), this.summary),
      ...PANELS.map((panel) => h("section", { class: "panel" }, h("h2", {}, panel.title), this.panels.get(panel.id))),
    );
    document.addEventListener("visibilitychange", () => this.poll());
  }

  // Called whenever the view is shown or hidden.
  poll() {
    clearTimeout(this.timer);
    if (!this.root.hidden && !document.hidden) this.load();
  }

  async load() {
    try {
      this.show(await transactions());
    } catch (error) {
      setText(this.summary, error.message);
    }
    clearTimeout(this.timer);
    this.timer = setTimeout(() => this.poll(), POLL_MS);
  }

  show(found) {
    const silent = Object.entries(found.silent).map(([node, reason]) => `${node} is unreachable: ${reason}`);
    setText(this.summary, [found.summary, ...silent].join("; "));
    this.summary.classList.toggle("bad", found.stalled > 0 || silent.length > 0);
    for (const panel of PANELS) {
      const headings = panel.headings.map((text) => ({ text, number: panel.numbers.includes(text) }));
      const rows = found[panel.id].map(panel.row);
      this.panels
        .get(panel.id)
        .replaceChildren(rows.length ? stackingTable(headings, rows) : h("p", { class: "more" }, panel.none));
    }
  }
}
