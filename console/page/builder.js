import { field, h, options } from "./dom.js";
import { buildRequest, FILTER_TYPES, FILTERS, SORT_CONDITIONS, valueCount } from "./expressions.js";

const PAGE_SIZES = [25, 100, 500];

export const consistencyChoice = () =>
  h(
    "select",
    {},
    options(["eventual", "strong"], (value) => (value === "strong" ? "strong (leader)" : "eventual (nearest replica)")),
  );
export const pageSizeChoice = () =>
  h(
    "select",
    {},
    options(PAGE_SIZES, (value) => `${value} items`),
  );

const filterOfRow = new WeakMap();

export class Builder {
  // `run()` is called when the user submits the form.
  constructor(table, run) {
    this.table = table;
    this.types = new Map(table.AttributeDefinitions.map((one) => [one.AttributeName, one.AttributeType]));
    const locals = (table.LocalSecondaryIndexes ?? []).map((one) => ({ ...one, kind: "local index" }));
    const globals = (table.GlobalSecondaryIndexes ?? []).map((one) => ({ ...one, kind: "global index" }));
    this.sources = [{ IndexName: "", KeySchema: table.KeySchema, kind: "table" }, ...locals, ...globals];
    this.source = h(
      "select",
      { onchange: () => this.showKeys() },
      this.sources.map((one, index) =>
        h("option", { value: index }, one.IndexName ? `${one.IndexName} (${one.kind})` : "the table"),
      ),
    );
    this.consistency = consistencyChoice();
    this.limit = pageSizeChoice();
    this.descending = h("input", { type: "checkbox" });
    this.keys = h("div", { class: "fields" });
    this.filters = h("div", { class: "filters" });
    this.form = h(
      "form",
      {
        class: "builder",
        "aria-label": "Query",
        onsubmit: (event) => {
          event.preventDefault();
          run();
        },
      },
      h(
        "div",
        { class: "fields" },
        this.sources.length > 1 && field("Read from", this.source),
        field("Consistency", this.consistency),
        field("Page size", this.limit),
      ),
      this.keys,
      this.filters,
      h(
        "div",
        { class: "form-end" },
        h("button", { class: "primary" }, "Get items"),
        h("button", { type: "button", onclick: () => this.addFilter() }, "Add filter"),
      ),
    );
    this.showKeys();
  }

  showKeys() {
    const source = this.sources[this.source.value || 0];
    const keyOf = (role) => source.KeySchema.find((one) => one.KeyType === role)?.AttributeName;
    const partition = keyOf("HASH");
    const sort = keyOf("RANGE");
    this.partition = {
      name: partition,
      type: this.types.get(partition),
      input: h("input", { placeholder: "empty to scan all items", autocomplete: "off" }),
    };
    this.sort = sort
      ? { name: sort, type: this.types.get(sort), ...valueFields(Object.keys(SORT_CONDITIONS), `${sort}, value`) }
      : null;
    // Global indexes do not support strongly consistent reads.
    const isGlobal = source.kind === "global index";
    this.consistency.disabled = isGlobal;
    if (isGlobal) this.consistency.value = "eventual";
    this.keys.replaceChildren(
      field(`${partition} (${FILTER_TYPES[this.partition.type]}) =`, this.partition.input),
      ...(sort
        ? [
            h(
              "div",
              { class: "field", role: "group", "aria-label": sort },
              `${sort} (${FILTER_TYPES[this.sort.type]})`,
              h("span", { class: "joined" }, this.sort.condition, this.sort.values),
            ),
            h("label", { class: "check" }, this.descending, "Descending"),
          ]
        : []),
    );
  }

  addFilter() {
    const name = h("input", { "aria-label": "Attribute", placeholder: "attribute", autocomplete: "off" });
    const type = h(
      "select",
      { "aria-label": "Type" },
      options(Object.keys(FILTER_TYPES), (value) => FILTER_TYPES[value]),
    );
    const fields = valueFields(Object.keys(FILTERS), "Value");
    const row = h(
      "div",
      { class: "joined filter", role: "group", "aria-label": "Filter" },
      name,
      fields.condition,
      type,
      fields.values,
      h(
        "button",
        { type: "button", class: "quiet", "aria-label": "Remove this filter", onclick: () => row.remove() },
        "Remove",
      ),
    );
    filterOfRow.set(row, { name, type, fields });
    this.filters.append(row);
    name.focus();
  }

  request() {
    const source = this.sources[this.source.value || 0];
    const texts = (fields) => [...fields.values.children].map((input) => input.value);
    const filters = [...this.filters.children].map((row) => filterOfRow.get(row));
    return buildRequest({
      table: this.table.TableName,
      index: source.IndexName,
      partition: { ...this.partition, values: [this.partition.input.value] },
      sort: this.sort && { ...this.sort, condition: this.sort.condition.value, values: texts(this.sort) },
      filters: filters.map((filter) => ({
        name: filter.name.value,
        type: filter.type.value,
        condition: filter.fields.condition.value,
        values: texts(filter.fields),
      })),
      limit: Number(this.limit.value),
      descending: this.descending.checked,
      strong: this.consistency.value === "strong",
    });
  }
}

// Creates a drop-down list of conditions, with one input for each operand of the selected condition.
function valueFields(conditions, label) {
  const values = h("span", { class: "joined" });
  const condition = h("select", { "aria-label": "Condition", onchange: () => show() }, options(conditions));
  const show = () => {
    const texts = [...values.querySelectorAll("input")].map((input) => input.value);
    values.replaceChildren(
      ...Array.from({ length: valueCount(condition.value) }, (_, index) =>
        h("input", {
          "aria-label": index ? `${label}, upper bound` : label,
          value: texts[index] ?? "",
          autocomplete: "off",
        }),
      ),
    );
  };
  show();
  return { condition, values };
}
