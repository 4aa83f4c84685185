// The PartiQL tab of a table. Invariant: a statement may write, so it is sent only when the user runs it.

import { consistencyChoice, pageSizeChoice } from "./builder.js";
import { field, h } from "./dom.js";
import { keyNames } from "./expressions.js";
import { Results } from "./results.js";

export class PartiqlTab {
  constructor(table, region) {
    // A statement may name any table, so the file is not named after this one.
    const results = new Results({ region, fileName: "results", keys: keyNames(table) });
    const onkeydown = (event) =>
      event.key === "Enter" && (event.ctrlKey || event.metaKey) && !event.repeat && form.requestSubmit();
    const statement = h("textarea", {
      rows: 4,
      spellcheck: "false",
      value: `SELECT * FROM "${table.TableName}"`,
      onkeydown,
    });
    const [consistency, limit] = [consistencyChoice(), pageSizeChoice()];
    const onsubmit = (event) => {
      event.preventDefault();
      // A double click must not apply an update twice.
      if (results.element.hasAttribute("aria-busy")) return;
      const request = { Statement: statement.value, Limit: Number(limit.value), ReturnConsumedCapacity: "TOTAL" };
      if (consistency.value === "strong") request.ConsistentRead = true;
      results.show({ operation: "ExecuteStatement", request });
    };
    const form = h(
      "form",
      { class: "builder", "aria-label": "PartiQL", onsubmit },
      field("Statement", statement),
      h("div", { class: "fields" }, field("Consistency", consistency), field("Page size", limit)),
      h(
        "div",
        { class: "form-end" },
        h("button", { class: "primary", onclick: (event) => event.detail > 1 && event.preventDefault() }, "Run"),
        h("span", { class: "more" }, "or press Ctrl+Enter"),
      ),
    );
    this.element = h("div", {}, form, results.element);
  }

  show() {}
}
