// The Vector search tab, which a table has only if it has a vector index.

import { field, h, options } from "./dom.js";
import { buildSearch, FILTER_TYPES, vectorText } from "./expressions.js";
import { ItemsTab } from "./items.js";

class SearchBuilder {
  // `run()` is called when the user submits the form.
  constructor(table, run) {
    this.table = table;
    this.index = h(
      "select",
      { onchange: () => this.showIndex() },
      options(table.VectorIndexes.map((one) => one.IndexName)),
    );
    this.topK = h("input", { type: "number", min: 1, max: 100, value: 10, required: true });
    this.vector = h("textarea", {
      rows: 3,
      spellcheck: "false",
      required: true,
      placeholder: "[0.12, -0.5, …], or a list in DynamoDB JSON",
    });
    this.fields = h("div", { class: "fields" });
    this.note = h("span", { class: "more" });
    const onsubmit = (event) => {
      event.preventDefault();
      run();
    };
    this.form = h(
      "form",
      { class: "builder", "aria-label": "Search", onsubmit },
      h("div", { class: "fields" }, field("Index", this.index), field("Results (TopK)", this.topK)),
      field("Vector", this.vector),
      this.fields,
      h("div", { class: "form-end" }, h("button", { class: "primary" }, "Search"), this.note),
    );
    this.showIndex();
  }

  showIndex() {
    const index = this.table.VectorIndexes[this.index.selectedIndex];
    this.conditions = (index.SearchSchema ?? []).map(({ AttributeName: name, SearchSchemaElementType: role }) => ({
      name,
      type: this.table.AttributeDefinitions.find((one) => one.AttributeName === name).AttributeType,
      input: h("input", {
        required: role === "HASH",
        placeholder: role === "HASH" ? "required" : "any",
        autocomplete: "off",
      }),
    }));
    this.fields.replaceChildren(
      ...this.conditions.map(({ name, type, input }) => field(`${name} (${FILTER_TYPES[type]}) =`, input)),
    );
    this.note.textContent = `Attribute ${vectorText(index)}. ${index.DistanceFunction === "DOT_PRODUCT" ? "Higher" : "Lower"} scores are better.`;
  }

  request() {
    const conditions = this.conditions.map(({ name, type, input }) => ({ name, type, value: input.value }));
    return buildSearch({
      table: this.table.TableName,
      index: this.index.value,
      vector: this.vector.value,
      topK: Number(this.topK.value),
      conditions,
    });
  }
}

export class SearchTab extends ItemsTab {
  static Builder = SearchBuilder;

  // Repeats the last search, if there is one.
  show() {
    return this.results.current && super.show();
  }
}
