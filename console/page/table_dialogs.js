// Dialogs that act on a whole table: back it up, enable its stream, empty it, delete it.

import { callsIn } from "./api.js";
import { button, field, h, options, setText } from "./dom.js";
import { openDialog } from "./editor.js";
import { emptyTable } from "./emptying.js";
import { listed, moment, plural } from "./format.js";

const BACKUP_NAME_CHARACTERS_MAX = 255;
const VIEW_TYPES = {
  NEW_AND_OLD_IMAGES: "new and old images",
  NEW_IMAGE: "new image",
  OLD_IMAGE: "old image",
  KEYS_ONLY: "keys only",
};

export function clickOnEnter(input, target) {
  input.addEventListener("keydown", (event) => {
    if (event.key !== "Enter") return;
    // Otherwise Enter would also press the button that receives the focus.
    event.preventDefault();
    target.click();
  });
  return input;
}

// A field that enables the button `action` while it contains the table's name.
function confirmation(name, action) {
  action.disabled = true;
  const input = h("input", {
    autocomplete: "off",
    autocapitalize: "off",
    spellcheck: "false",
    oninput: () => (action.disabled = input.value.trim() !== name),
  });
  return field(`Type ${name} to confirm`, clickOnEnter(input, action));
}

// `started(name)` is called with the name of the backup.
export function askToBackUp({ TableName }, region, started) {
  const create = button(
    "Create backup",
    () =>
      guard(async () => {
        const { BackupDetails: backup } = await callsIn(region)("CreateBackup", {
          TableName,
          BackupName: name.value.trim(),
        });
        started(backup.BackupName);
      }),
    { class: "primary" },
  );
  const suffix = `-${moment(Date.now()).replaceAll(/[-:]/g, "").replace(" ", "-")}`;
  const name = h("input", {
    value: TableName.slice(0, BACKUP_NAME_CHARACTERS_MAX - suffix.length) + suffix,
    autocomplete: "off",
  });
  const guard = openDialog(`Back up ${TableName}`, [field("Name of the backup", clickOnEnter(name, create))], [create]);
}

export function askToEnableStream({ TableName }, region, enabled) {
  const view = h(
    "select",
    {},
    options(Object.keys(VIEW_TYPES), (one) => VIEW_TYPES[one]),
  );
  const enable = button(
    "Enable",
    () =>
      guard(async () => {
        await callsIn(region)("UpdateTable", {
          TableName,
          StreamSpecification: { StreamEnabled: true, StreamViewType: view.value },
        });
        enabled();
      }),
    { class: "primary" },
  );
  const guard = openDialog(`Enable a stream on ${TableName}`, [field("Records contain", view)], [enable]);
}

export function askToDelete(table, region, deleted) {
  const { TableName } = table;
  const remove = button(
    "Delete table",
    () =>
      guard(async () => {
        await callsIn(region)("DeleteTable", { TableName });
        deleted();
      }),
    { class: "danger" },
  );
  const warning = `This permanently deletes the table ${TableName} in ${region} with all its items and indexes.`;
  const replicas = table.Replicas?.length > 0 ? " Its replicas in other regions are not deleted." : "";
  const guard = openDialog(
    `Delete ${TableName}`,
    [h("p", {}, warning, replicas), confirmation(TableName, remove)],
    [remove],
  );
}

function emptyingWarning(table, region) {
  const others = listed((table.Replicas ?? []).map((one) => one.RegionName)) || "its other regions";
  return [
    `This permanently deletes all items of ${table.TableName} in ${region}. The table keeps its settings, indexes and stream.`,
    table.GlobalTableVersion && `This is a global table, so the items are also deleted in ${others}.`,
    table.StreamSpecification?.StreamEnabled && "Consumers of the stream receive a record for each deleted item.",
  ]
    .filter(Boolean)
    .join(" ");
}

// The table as it is now, which may differ from what the page shows. Throws if it must not be emptied.
async function tableToEmpty(call, { TableName, TableId }) {
  const { Table: table } = await call("DescribeTable", { TableName });
  if (table.TableId !== TableId)
    throw new Error(`${TableName} was deleted and created again. Reload the page to see the new table.`);
  if (table.DeletionProtectionEnabled)
    throw new Error(
      `${TableName} cannot be emptied as it is currently protected against deletion. Disable deletion protection first.`,
    );
  return table;
}

// `ended(text)` is called with the outcome, also after an error if any items were deleted.
export function askToEmpty(table, region, ended) {
  const call = callsIn(region);
  const bar = h("progress", { "aria-label": "Progress", hidden: true });
  const status = h("p", { class: "more", hidden: true });
  let stopping;
  let count = 0;

  function showRunning(isRunning) {
    start.hidden = isRunning;
    stop.hidden = bar.hidden = !isRunning;
    (isRunning ? stop : start).focus();
  }

  async function run(closed) {
    stopping = new AbortController();
    closed.addEventListener("abort", () => stopping.abort());
    const current = await tableToEmpty(call, table);
    showRunning(true);
    try {
      await emptyTable(call, current, stopping.signal, (more) => {
        count += more;
        // ItemCount is an estimate. Beyond it, the bar shows activity only.
        if (count <= current.ItemCount) bar.value = count / current.ItemCount;
        else bar.removeAttribute("value");
        status.hidden = false;
        setText(status, `Deleted ${plural(count, "item")} so far.`);
      });
      ended(`Emptied ${table.TableName}: deleted ${plural(count, "item")}.`);
    } catch (error) {
      const isStopped = stopping.signal.aborted;
      if (isStopped || count) ended(`Stopped emptying ${table.TableName} after deleting ${plural(count, "item")}.`);
      if (isStopped) return;
      showRunning(false);
      throw error;
    }
  }

  const start = button("Empty table", () => guard(run), { class: "danger" });
  const stop = button("Stop", () => stopping.abort(), { hidden: true });
  const content = [h("p", {}, emptyingWarning(table, region)), confirmation(table.TableName, start), bar, status];
  const guard = openDialog(`Empty ${table.TableName}`, content, [stop, start]);
}
