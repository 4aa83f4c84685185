// The Data view: the list of tables, and the chosen table with its actions and tabs. Its address is #data/TABLE/TAB.

import { dynamodb, tableNames } from "./api.js";
import { alertOf, button, h, setText } from "./dom.js";
import { createTable, editItem } from "./editor.js";
import { keyNames, vectorText } from "./expressions.js";
import { errorText } from "./format.js";
import { ItemsTab } from "./items.js";
import { isTransient } from "./paging.js";
import { PartiqlTab } from "./partiql.js";
import { RecordsTab } from "./records.js";
import { regionSelect } from "./region_select.js";
import { SearchTab } from "./search.js";
import { SettingsTab } from "./settings.js";
import { askToBackUp, askToDelete, askToEmpty } from "./table_dialogs.js";

// A tab has an `element`, and `show(table)` is called whenever it is shown or its table may have changed.
const TABS = {
  items: { title: "Items", Tab: ItemsTab },
  search: { title: "Vector search", Tab: SearchTab },
  partiql: { title: "PartiQL", Tab: PartiqlTab },
  stream: { title: "Stream", Tab: RecordsTab },
  settings: { title: "Settings", Tab: SettingsTab },
};

const hasTab = (table, tab) => tab !== "search" || Boolean(table.VectorIndexes);
const hashOf = (name, tab) => ["#data", name && encodeURIComponent(name), tab].filter(Boolean).join("/");

// The properties of a table that the tabs depend on. The tabs keep their state until one of these changes.
const shapeOf = (table) =>
  JSON.stringify([
    table.TableArn,
    table.TableId,
    table.GlobalSecondaryIndexes?.map((one) => one.IndexName),
    table.VectorIndexes?.map((one) => [one.IndexName, vectorText(one), one.SearchSchema]),
    table.StreamSpecification,
    table.LatestStreamArn,
  ]);

export class TablesView {
  constructor(root) {
    this.root = root;
    this.region = regionSelect(() => this.go(""));
    this.list = h("ul", { class: "tables" });
    this.notice = h("p", { class: "notice", role: "status" });
    this.content = h("div");
    this.detail = h("section", { class: "panel detail", tabindex: -1 }, this.notice, this.content);
    root.append(
      h(
        "nav",
        { class: "panel table-list", "aria-label": "Tables" },
        h(
          "div",
          { class: "panel-head" },
          h("h2", {}, "Tables"),
          this.region,
          button("New table", () => createTable(this.region.value, (name) => this.go(name))),
        ),
        this.list,
      ),
      this.detail,
    );
    document.addEventListener("visibilitychange", () => this.page?.tabs.stream?.show());
  }

  go(name) {
    // Unlike an assignment to location.hash, this fires no event, so that the caller can wait for the result.
    if (location.hash !== hashOf(name)) history.pushState(null, "", hashOf(name));
    return this.open(name);
  }

  async open(name = "", tab = "") {
    const wanted = (this.wanted = { name, tab: Object.hasOwn(TABS, tab) ? tab : "items", region: this.region.value });
    this.notice.replaceChildren();
    // The buttons of the previous table must not stay while this one loads.
    if (this.page && (this.page.table.TableName !== name || this.page.region !== wanted.region)) this.showInstead();
    try {
      const names = await tableNames(wanted.region);
      if (wanted !== this.wanted) return;
      this.showList(names, name);
      if (!name)
        return this.showInstead(
          h(
            "p",
            { class: "more" },
            names.length ? "Select a table." : "No tables yet. Create one here or with any DynamoDB client.",
          ),
        );
      const { value } = await dynamodb("DescribeTable", { TableName: name }, wanted.region);
      if (wanted === this.wanted) this.showTable(value.Table, wanted);
    } catch (error) {
      if (wanted !== this.wanted) return;
      if (!this.page || !isTransient(error)) return this.showInstead(alertOf(errorText(error)));
      // Keep the page during an outage, so that a typed statement or the stream records are not lost.
      this.page.show(this.page.table, wanted.tab);
      this.report(h("span", { class: "error" }, errorText(error)));
    }
  }

  showList(names, chosen) {
    const hadFocus = this.list.contains(document.activeElement);
    this.list.replaceChildren(
      ...names.map((name) =>
        h("li", {}, h("a", { href: hashOf(name), "aria-current": name === chosen && "true" }, name)),
      ),
    );
    if (hadFocus) /** @type {HTMLElement} */ (this.list.querySelector("[aria-current]"))?.focus();
  }

  showInstead(...content) {
    this.page = null;
    this.content.replaceChildren(...content);
  }

  showTable(table, { region, tab }) {
    if (!this.page || shapeOf(table) !== shapeOf(this.page.table)) {
      this.page = new TablePage(table, region, this);
      this.content.replaceChildren(this.page.element);
    }
    this.page.show(table, tab);
  }

  // Reloads the view after a dialog has changed something, and reports the outcome.
  async changed(...outcome) {
    await this.open(this.wanted.name, this.wanted.tab);
    this.report(...outcome);
  }

  async deleted(name) {
    await (this.root.hidden ? this.open() : this.go(""));
    this.report(`Deleted ${name}.`);
  }

  report(...outcome) {
    this.notice.replaceChildren(...outcome);
    // The button that had the focus may be gone.
    if (document.activeElement === document.body) this.detail.focus({ preventScroll: true });
  }
}

class TablePage {
  constructor(table, region, view) {
    this.table = table;
    this.region = region;
    this.view = view;
    this.tabs = {};
    const name = table.TableName;
    const backupStarted = (backup) =>
      view.report(`Started the backup ${backup}. Follow it under `, h("a", { href: "#backups" }, "Backups"), ".");
    this.summary = h("span", { class: "more" });
    this.links = Object.entries(TABS)
      .filter(([tab]) => hasTab(table, tab))
      .map(([tab, { title }]) => h("a", { href: hashOf(name, tab), "data-tab": tab }, title));
    this.body = h("div");
    this.element = h(
      "div",
      {},
      h(
        "div",
        { class: "panel-head" },
        h("h2", {}, name),
        this.summary,
        h(
          "div",
          { class: "actions" },
          button("New item", () => editItem(this.table, region, null, () => view.changed())),
          button("Back up", () => askToBackUp(this.table, region, backupStarted)),
          button("Empty", () => askToEmpty(this.table, region, (outcome) => view.changed(outcome)), {
            class: "danger",
          }),
          button("Delete", () => askToDelete(this.table, region, () => view.deleted(name)), { class: "danger" }),
        ),
      ),
      h("nav", { class: "tabs", "aria-label": "Views of the table" }, this.links),
      this.body,
    );
  }

  show(table, wanted) {
    const name = hasTab(table, wanted) ? wanted : "items";
    this.table = table;
    setText(this.summary, `key: ${keyNames(table).join(", ")} · ${table.TableStatus.toLowerCase()}`);
    for (const link of this.links) {
      if (link.dataset.tab === name) link.setAttribute("aria-current", "page");
      else link.removeAttribute("aria-current");
    }
    const tab = (this.tabs[name] ??= new TABS[name].Tab(table, this.region, () => this.view.changed()));
    if (!tab.element.isConnected) this.body.replaceChildren(tab.element);
    tab.show(table);
  }
}
