// One page of the results of a scan, a query, a search or a statement, with buttons to turn the page and to download all pages.

import { callsIn, dynamodb } from "./api.js";
import { alertOf, button, h, table } from "./dom.js";
import { askToDownload } from "./download.js";
import { attributeOf, columnsOf, indented, shown } from "./expressions.js";
import { bytes, cut, errorText, milliseconds, plural } from "./format.js";
import { continuation, pagesOf, retrying } from "./paging.js";

const COLUMNS_MAX = 12;
const CELL_CHARACTERS_MAX = 80;

export class Results {
  // The columns of `keys` come first. With `openItem(item)`, the first cell of each row is a button.
  constructor({ region, fileName, keys, openItem = null }) {
    this.region = region;
    this.fileName = fileName;
    this.keys = keys;
    this.openItem = openItem;
    this.element = h("div", { class: "results", "aria-live": "polite" });
    this.current = null;
  }

  // Sends `read`, which is {operation, request}, and shows the page at `position`, or the first one.
  async show(read, position = null) {
    const current = (this.current = { read, position });
    const request = { ...read.request, ...position };
    this.element.setAttribute("aria-busy", "true");
    const content = await dynamodb(read.operation, request, this.region).then(
      (response) => this.page(current, response),
      (error) => [alertOf(errorText(error))],
    );
    if (current !== this.current) return;
    const hadFocus = this.element.contains(document.activeElement);
    const sent = h("details", {}, h("summary", {}, "Request"), h("pre", {}, `${read.operation} ${indented(request)}`));
    this.element.replaceChildren(...content, sent);
    this.element.removeAttribute("aria-busy");
    const control = this.element.querySelector(".next") ?? this.element.querySelector("button, summary");
    if (hadFocus) /** @type {HTMLElement} */ (control).focus();
  }

  page({ read, position }, { value: response, tookMs, servedBy }) {
    const matches = response.SearchResults;
    const value = matches ? { Items: matches.map((one) => one.Item) } : response;
    const [node, az] = (servedBy ?? "").split(";");
    const isWrite =
      read.operation === "ExecuteStatement" && /^\s*(insert|update|delete)\b/i.test(read.request.Statement);
    const facts = [
      isWrite ? "Statement succeeded" : plural(value.Items.length, "item"),
      value.ScannedCount > value.Items.length && `${value.ScannedCount} scanned`,
      `${read.operation} in ${milliseconds(tookMs)}`,
      node && `last served by ${node}${az ? ` in ${az}` : ""}`,
      value.ConsumedCapacity && `${value.ConsumedCapacity.CapacityUnits} ${isWrite ? "WCU" : "RCU"}`,
      matches && `${bytes(response.ConsumedCapacity.VectorSearchRequestBytes)} charged`,
    ].filter(Boolean);
    const next = continuation(read.operation, value);
    const isPaged = Boolean(position || next);
    // A result of one page is saved as it is shown. A statement that writes has only one page, so it is never repeated.
    const pages = (signal) =>
      isPaged
        ? pagesOf(retrying(callsIn(this.region), signal), read.operation, { ...read.request, Limit: undefined })
        : [value];
    const head = h(
      "div",
      { class: "result-head" },
      h("p", {}, facts.join(" · ")),
      h(
        "div",
        { class: "actions" },
        position && button("First page", () => this.show(read)),
        next && button("Next page", () => this.show(read, next), { class: "next" }),
        (isPaged || value.Items.length > 0) && button("Download", () => askToDownload(this.fileName, this.keys, pages)),
      ),
    );
    return [
      head,
      ...(value.Items.length
        ? this.itemTable(
            value.Items,
            matches?.map((one) => one.Score),
          )
        : []),
    ];
  }

  itemTable(items, scores) {
    const all = columnsOf(items, this.keys);
    const columns = all.slice(0, COLUMNS_MAX);
    const isNumber = (item, name) => attributeOf(item, name)?.N !== undefined;
    const rows = items.map((item, row) =>
      h(
        "tr",
        {},
        scores && h("td", { title: scores[row] }, scores[row].toPrecision(6)),
        columns.map((name, index) => {
          const text = cut(shown(attributeOf(item, name)), CELL_CHARACTERS_MAX);
          if (index || !this.openItem) return h("td", { class: index > 0 && isNumber(item, name) && "number" }, text);
          return h(
            "th",
            { scope: "row" },
            button(text || "(empty)", () => this.openItem(item), { class: "link", title: "Open the full item" }),
          );
        }),
      ),
    );
    const headings = columns.map((text, index) => ({
      text,
      number: index > 0 && items.some((item) => isNumber(item, text)),
    }));
    return [
      h(
        "div",
        { class: "scroll", tabindex: "0", role: "region", "aria-label": "Items" },
        table(scores ? [{ text: "Score" }, ...headings] : headings, rows),
      ),
      ...(all.length > columns.length
        ? [
            h(
              "p",
              { class: "more" },
              `Showing ${columns.length} of ${all.length} attributes. A download has all of them.`,
            ),
          ]
        : []),
    ];
  }
}
