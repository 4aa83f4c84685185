// Deletes all items of a table with ordinary requests, so that its settings, indexes and stream stay. Pure.

import { keyNames } from "./expressions.js";
import { pagesOf, retrying } from "./paging.js";

// Only one page of keys is in memory at a time.
const PAGE_KEYS_MAX = 1000;
// The limit of BatchWriteItem.
const BATCH_KEYS_MAX = 25;

// Scans the table once. Calls `deleted(count)` after each batch, and throws the signal's reason once it is aborted.
export async function emptyTable(call, table, signal, deleted, wait) {
  const { TableName } = table;
  const names = Object.fromEntries(keyNames(table).map((name, index) => [`#k${index}`, name]));
  const scan = {
    TableName,
    ConsistentRead: true,
    Limit: PAGE_KEYS_MAX,
    ProjectionExpression: Object.keys(names).join(", "),
    ExpressionAttributeNames: names,
  };
  const deleteSome = retrying(
    async (operation, requests) => {
      const { UnprocessedItems: unprocessed = {} } = await call(operation, { RequestItems: { [TableName]: requests } });
      const [left = []] = Object.values(unprocessed);
      if (left.length < requests.length) return left;
      throw Object.assign(new Error("The table is not accepting deletes. Try again later."), {
        code: "ThrottlingException",
      });
    },
    signal,
    wait,
  );
  for await (const { Items: keys } of pagesOf(retrying(call, signal, wait), "Scan", scan)) {
    const pending = keys.map((Key) => ({ DeleteRequest: { Key } }));
    while (pending.length) {
      const batch = pending.splice(0, BATCH_KEYS_MAX);
      const left = await deleteSome("BatchWriteItem", batch);
      pending.push(...left);
      deleted(batch.length - left.length);
    }
  }
}
