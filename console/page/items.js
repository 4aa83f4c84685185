// The Items tab of a table: the query builder, its results and the item editor.

import { dynamodb } from "./api.js";
import { Builder } from "./builder.js";
import { alertOf, h } from "./dom.js";
import { editItem, keyOf } from "./editor.js";
import { keyNames } from "./expressions.js";
import { errorText } from "./format.js";
import { Results } from "./results.js";

export class ItemsTab {
  /** @type {new (table, onSubmit) => { form: HTMLElement, request(): object }} */
  static Builder = Builder;

  constructor(table, region) {
    this.table = table;
    this.region = region;
    this.results = new Results({
      region,
      fileName: table.TableName,
      keys: keyNames(table),
      openItem: (row) => this.openItem(row),
    });
    this.builder = new new.target.Builder(table, () => this.results.show(this.builder.request()));
    this.element = h("div", {}, this.builder.form, this.results.element);
  }

  // Reads the current page again.
  show() {
    const { read, position } = this.results.current ?? { read: this.builder.request() };
    return this.results.show(read, position);
  }

  // Reads the full, current item before editing it. A row may be partial (from an index) or stale (from an eventually
  // consistent read), and saving replaces the whole item.
  async openItem(row) {
    const {
      table,
      region,
      results: { element },
    } = this;
    element.querySelector(":scope > .error")?.remove();
    try {
      const { value } = await dynamodb(
        "GetItem",
        { TableName: table.TableName, Key: keyOf(table, row), ConsistentRead: true },
        region,
      );
      // In the meantime, the user may have selected another table or opened a dialog with a second click.
      if (!element.isConnected || document.querySelector("dialog[open]")) return;
      if (value.Item) editItem(table, region, value.Item, () => this.show());
      else {
        await this.show();
        element.prepend(alertOf("This item was deleted after the results were loaded."));
      }
    } catch (error) {
      element.prepend(alertOf(errorText(error)));
    }
  }
}
