// Tables and their items: a list, the query builder, a page of results, the editor.

import { OWN_REGION, dynamodb } from "./api.js";
import { Builder } from "./builder.js";
import { h, table as tableOf } from "./dom.js";
import { createTable, editItem, keyOf } from "./editor.js";
import { shown } from "./expressions.js";
import { milliseconds, plural } from "./format.js";

const COLUMNS_MAX = 12;
const CELL_CHARACTERS_MAX = 80;

export class DataView {
  constructor(root) {
    this.name = null;
    this.region = h("select", { "aria-label": "Region", hidden: true, onchange: () => this.open("") }, h("option", {}, OWN_REGION));
    this.list = h("ul", { class: "tables" });
    this.detail = h("section", { class: "panel detail", "aria-live": "off" });
    root.append(
      h("nav", { class: "panel table-list", "aria-label": "Tables" },
        h("div", { class: "panel-head" }, h("h2", {}, "Tables"), this.region,
          h("button", { type: "button", onclick: () => createTable(this.region.value, (name) => this.go(name)) }, "New table")),
        this.list),
      this.detail);
  }

  // Regions that have tables: a choice only when there is one.
  setRegions(regions) {
    const all = [...new Set([OWN_REGION, ...regions])].sort();
    if (all.length === this.region.length) return;
    const chosen = this.region.value;
    this.region.replaceChildren(...all.map((region) => h("option", { selected: region === chosen }, region)));
    this.region.hidden = all.length < 2;
  }

  go(name) {
    const hash = `#data/${encodeURIComponent(name)}`;
    if (location.hash === hash) this.open(name);
    else location.hash = hash;
  }

  async open(name) {
    this.name = name;
    try {
      await this.showList();
      if (name) await this.showTable(name);
      else this.detail.replaceChildren(h("p", { class: "more" }, this.list.children.length ? "Select a table." : "No tables yet. Create one here or with any DynamoDB client."));
    } catch (error) {
      this.detail.replaceChildren(errorText(error));
    }
  }

  async showList() {
    const names = [];
    let start;
    do {
      const { value } = await dynamodb("ListTables", start ? { ExclusiveStartTableName: start } : {}, this.region.value);
      names.push(...value.TableNames);
      start = value.LastEvaluatedTableName;
    } while (start);
    this.list.replaceChildren(...names.map((name) =>
      h("li", {}, h("a", { href: `#data/${encodeURIComponent(name)}`, "aria-current": name === this.name && "true" }, name))));
  }

  async showTable(name) {
    const { value } = await dynamodb("DescribeTable", { TableName: name }, this.region.value);
    if (name !== this.name) return;
    this.table = value.Table;
    this.builder = new Builder(this.table, () => this.run());
    this.results = h("div", { class: "results", "aria-live": "polite" });
    const keys = this.table.KeySchema.map((one) => one.AttributeName).join(", ");
    this.detail.replaceChildren(
      h("div", { class: "panel-head" },
        h("h2", {}, name),
        h("span", { class: "more" }, `key: ${keys} · ${this.table.TableStatus.toLowerCase()}`),
        h("button", { type: "button", onclick: () => this.edit(null) }, "New item")),
      this.builder.form, this.results);
    await this.run();
  }

  edit(item) {
    editItem(this.table, this.region.value, item, () => this.run(this.start));
  }

  // A row may be a part of its item (an index) or an old state of it (an eventual read), and saving replaces the whole
  // item: so the whole one is edited, as it is now.
  async openItem(row) {
    const { table, results } = this;
    results.querySelector(":scope > .error")?.remove();
    const request = { TableName: table.TableName, Key: keyOf(table, row), ConsistentRead: true };
    try {
      const { value } = await dynamodb("GetItem", request, this.region.value);
      // Meanwhile another table was chosen, or a second click was faster.
      if (results !== this.results || document.querySelector("dialog[open]")) return;
      if (value.Item) this.edit(value.Item);
      else {
        await this.run(this.start);
        results.prepend(errorText("This item was deleted after the results were loaded."));
      }
    } catch (error) {
      results.prepend(errorText(error));
    }
  }

  // One page of items, from `start` on.
  async run(start) {
    this.start = start;
    const { operation, request } = this.builder.request(start);
    const { results } = this;
    results.setAttribute("aria-busy", "true");
    try {
      const answer = await dynamodb(operation, request, this.region.value);
      if (results === this.results) results.replaceChildren(...this.page(operation, request, answer));
    } catch (error) {
      results.replaceChildren(errorText(error), requestText(operation, request));
    }
    results.removeAttribute("aria-busy");
  }

  page(operation, request, { value, tookMs, servedBy }) {
    const [node, az] = (servedBy ?? "").split(";");
    const facts = [
      plural(value.Items.length, "item"),
      value.ScannedCount > value.Items.length && `${value.ScannedCount} scanned`,
      `${operation} in ${milliseconds(tookMs)}`,
      node && `last served by ${node}${az ? ` in ${az}` : ""}`,
      value.ConsumedCapacity && `${value.ConsumedCapacity.CapacityUnits} RCU`,
    ].filter(Boolean);
    const next = value.LastEvaluatedKey;
    return [
      h("div", { class: "result-head" }, h("p", {}, facts.join(" · ")),
        request.ExclusiveStartKey && h("button", { type: "button", onclick: () => this.run() }, "First page"),
        next && h("button", { type: "button", onclick: () => this.run(next) }, "Next page")),
      value.Items.length ? this.itemTable(value.Items) : null,
      requestText(operation, request),
    ].filter(Boolean);
  }

  itemTable(items) {
    const keys = this.table.KeySchema.map((one) => one.AttributeName);
    const others = new Set(items.flatMap((item) => Object.keys(item)).filter((name) => !keys.includes(name)).sort());
    const columns = [...keys, ...others].slice(0, COLUMNS_MAX);
    const rows = items.map((item) => h("tr", {}, columns.map((name, index) => {
      const text = cut(shown(item[name]));
      if (index) return h("td", { class: item[name]?.N !== undefined && "number" }, text);
      return h("th", { scope: "row" }, h("button", { type: "button", class: "link", title: "Open the full item", onclick: () => this.openItem(item) }, text || "(empty)"));
    })));
    return h("div", { class: "scroll", tabindex: "0", role: "region", "aria-label": "Items" },
      tableOf(columns.map((text) => ({ text, number: items.some((item) => item[text]?.N !== undefined) && text !== columns[0] })), rows));
  }
}

const cut = (text) => (text.length > CELL_CHARACTERS_MAX ? `${text.slice(0, CELL_CHARACTERS_MAX)}…` : text);

const errorText = (error) => h("p", { class: "error", role: "alert" }, error.code ? `${error.code}: ${error.message}` : String(error));

const requestText = (operation, request) =>
  h("details", {}, h("summary", {}, "Request"), h("pre", {}, `${operation} ${JSON.stringify(request, null, 2)}`));
