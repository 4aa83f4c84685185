// Dialogs that edit an item as DynamoDB JSON and create a table.

import { dynamodb } from "./api.js";
import { h } from "./dom.js";
import { FILTER_TYPES, indented } from "./expressions.js";
import { errorText } from "./format.js";

export const STAY_OPEN = Symbol("stay open");

export function openDialog(title, content, buttons) {
  const error = h("p", { class: "error", role: "alert" });
  const closing = new AbortController();
  const onclose = () => {
    closing.abort();
    dialog.remove();
  };
  const dialog = h(
    "dialog",
    { "aria-labelledby": "dialog-title", onclose },
    h("h2", { id: "dialog-title" }, title),
    ...content,
    error,
    h(
      "div",
      { class: "dialog-end" },
      h("button", { type: "button", onclick: () => dialog.close() }, "Close"),
      ...buttons,
    ),
  );
  document.body.append(dialog);
  dialog.showModal();
  let isWorking = false;
  // Runs `work(signal)`, then closes the dialog unless the result is STAY_OPEN. An error is shown in the dialog. The signal
  // is aborted when the dialog closes.
  return async (work) => {
    // A double click must not send a request twice.
    if (isWorking) return;
    isWorking = true;
    error.textContent = "";
    try {
      if ((await work(closing.signal)) !== STAY_OPEN) dialog.close();
    } catch (refusal) {
      error.textContent = errorText(refusal);
    }
    isWorking = false;
  };
}

export const keyOf = (table, item) =>
  Object.fromEntries(table.KeySchema.map(({ AttributeName: name }) => [name, item[name]]));

// Edits `item`, or creates a new item if it is null. `changed()` is called after each write.
export function editItem(table, region, item, changed) {
  const empty = () =>
    Object.fromEntries(
      table.KeySchema.map(({ AttributeName: name }) => {
        const { AttributeType: type } = table.AttributeDefinitions.find((one) => one.AttributeName === name);
        return [name, { [type]: type === "N" ? "0" : "" }];
      }),
    );
  const text = h("textarea", { "aria-label": "Item as DynamoDB JSON", spellcheck: "false", rows: 18 });
  text.value = indented(item ?? empty());
  const parsed = () => {
    try {
      return JSON.parse(text.value);
    } catch (error) {
      throw new Error(`Invalid JSON: ${error.message}`);
    }
  };
  const save = h(
    "button",
    {
      type: "button",
      class: "primary",
      onclick: () =>
        guard(async () => {
          const Item = parsed();
          const request = { TableName: table.TableName, Item };
          if (!item || JSON.stringify(keyOf(table, Item)) !== JSON.stringify(keyOf(table, item))) {
            // A changed key addresses a different item. Do not overwrite an item that the user has not seen.
            request.ConditionExpression = "attribute_not_exists(#key)";
            request.ExpressionAttributeNames = { "#key": table.KeySchema[0].AttributeName };
          }
          await dynamodb("PutItem", request, region);
          changed();
        }),
    },
    item ? "Save" : "Create",
  );
  const remove =
    item &&
    h(
      "button",
      {
        type: "button",
        class: "danger",
        onclick: () => {
          if (remove.dataset.asked) {
            guard(async () => {
              await dynamodb("DeleteItem", { TableName: table.TableName, Key: keyOf(table, item) }, region);
              changed();
            });
          } else {
            remove.dataset.asked = "yes";
            remove.textContent = "Delete permanently?";
          }
        },
      },
      "Delete",
    );
  const hint = h(
    "p",
    { class: "more" },
    "Each value specifies its type, for example ",
    h("code", {}, '{"S": "text"}'),
    ", ",
    h("code", {}, '{"N": "1"}'),
    ", ",
    h("code", {}, '{"BOOL": true}'),
    ".",
  );
  const guard = openDialog(item ? "Item" : "New item", [hint, text], [remove, save].filter(Boolean));
}

// `made(name)` is called once the table has been created.
export function createTable(region, made) {
  const name = h("input", { required: true, autocomplete: "off" });
  const keys = ["Partition key", "Sort key (optional)"].map((label) => {
    const input = h("input", { autocomplete: "off" });
    const type = h(
      "select",
      { "aria-label": `${label}, type` },
      ["S", "N", "B"].map((value) => h("option", { value }, FILTER_TYPES[value])),
    );
    return { input, type, row: h("label", { class: "field" }, label, h("span", { class: "joined" }, input, type)) };
  });
  const create = h(
    "button",
    {
      type: "button",
      class: "primary",
      onclick: () =>
        guard(async () => {
          const given = keys.filter(({ input }, index) => index === 0 || input.value !== "");
          await dynamodb(
            "CreateTable",
            {
              TableName: name.value,
              BillingMode: "PAY_PER_REQUEST",
              KeySchema: given.map(({ input }, index) => ({
                AttributeName: input.value,
                KeyType: index ? "RANGE" : "HASH",
              })),
              AttributeDefinitions: given.map(({ input, type }) => ({
                AttributeName: input.value,
                AttributeType: type.value,
              })),
            },
            region,
          );
          made(name.value);
        }),
    },
    "Create",
  );
  const guard = openDialog(
    "New table",
    [h("label", { class: "field" }, "Name", name), ...keys.map((key) => key.row)],
    [create],
  );
}
