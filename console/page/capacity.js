// The Capacity view: what `trizone keys` reports, polled while the view is visible. Its address is #capacity/TABLE/INDEX.

import { callsIn, hotKeys, tableNames } from "./api.js";
import { CapacityChart, chartLegend } from "./capacity_chart.js";
import { field, h, options, setText } from "./dom.js";
import { count } from "./format.js";
import { isTransient } from "./paging.js";
import { figure, Panel } from "./panel.js";
import { regionSelect } from "./region_select.js";
import { ThrottlingPanel } from "./throttling.js";

// Time windows, keyed by their length in seconds. A long window is expensive to read, so it is refreshed less often.
const WINDOWS = {
  60: { text: "1 minute", pollMs: 2000 },
  300: { text: "5 minutes", pollMs: 2000 },
  900: { text: "15 minutes", pollMs: 2000 },
  3600: { text: "1 hour", pollMs: 10_000 },
  86400: { text: "24 hours", pollMs: 300_000 },
};
const DEFAULT_WINDOW_S = 900;
const SWITCHES_POLL_MS = 2000;
const LIST_POLL_MS = 10_000;
const KINDS = { reads: "Reads", writes: "Writes" };
const RANKINGS = { keys: "partition key", items: "partition and sort key" };

const hashOf = (table, index) => ["#capacity", ...[table, index].filter(Boolean).map(encodeURIComponent)].join("/");

const keyRow = ({ text, units, events, share }) =>
  h(
    "tr",
    {},
    h("th", { scope: "row", class: "said" }, h("bdi", {}, text)),
    h(
      "td",
      { class: "number" },
      `${(100 * share).toFixed(1)}%`,
      h("progress", { value: share, "aria-hidden": "true" }),
    ),
    figure(count(units ?? events)),
  );

// The options are replaced only when they change, so that an open list stays open. `chosen` is always among them.
function showOptions(select, values, chosen, text) {
  const all = values.includes(chosen) ? values : [...values, chosen];
  if (all.join("/") !== [...select.options].map((one) => one.value).join("/") || !select.length)
    select.replaceChildren(...options(all, text));
  if (select.value !== chosen) select.value = chosen;
}

export class CapacityView {
  constructor(root) {
    this.root = root;
    this.region = regionSelect(() => this.go(""));
    this.table = h("select", { onchange: () => this.go(this.table.value) });
    this.index = h("select", { onchange: () => this.go(this.table.value, this.index.value) });
    this.window = h(
      "select",
      { onchange: () => this.go(this.table.value, this.index.value) },
      options(Object.keys(WINDOWS), (one) => WINDOWS[one].text),
    );
    this.window.value = String(DEFAULT_WINDOW_S);
    this.fields = {
      table: field("Table", this.table),
      index: field("Global index", this.index),
      window: field("Time window", this.window),
    };
    this.sentence = h("p", { class: "diagnosis" });
    this.trouble = h("p", { class: "error", role: "alert" });
    this.throttling = new ThrottlingPanel();
    this.details = new Details();
    root.append(
      h(
        "section",
        { class: "panel choice", "aria-label": "Diagnosis" },
        h("div", { class: "fields" }, this.region, Object.values(this.fields)),
        this.sentence,
        this.trouble,
      ),
      this.throttling.element,
      this.details.element,
    );
    document.addEventListener("visibilitychange", () => this.wanted && this.poll());
  }

  go(table, index = "") {
    if (location.hash !== hashOf(table, index)) history.pushState(null, "", hashOf(table, index));
    this.open(table, index);
  }

  open(table = "", index = "") {
    const isSameTable = this.wanted?.table === table && this.wanted.region === this.region.value;
    this.wanted = { table, index, region: this.region.value };
    if (!isSameTable) this.indexes = [];
    this.names = null;
    this.refreshAt = 0;
    this.showInstead("Loading…");
    this.poll();
  }

  async poll() {
    clearTimeout(this.timer);
    const round = (this.round = {});
    if (this.root.hidden || document.hidden) return;
    await Promise.all([
      this.throttling.poll(),
      performance.now() >= this.refreshAt && this.refresh(() => round === this.round),
    ]);
    if (round === this.round) this.timer = setTimeout(() => this.poll(), SWITCHES_POLL_MS);
  }

  async refresh(isCurrent) {
    const { table, index, region } = this.wanted;
    const isListDue = !this.names?.length || performance.now() >= this.listAt;
    if (isListDue) this.listAt = performance.now() + LIST_POLL_MS;
    // A principal that may not list tables can still name one in the address.
    /** @type {{ status: string, value?: any, reason?: any }[]} */
    const [names, report, description] = await Promise.allSettled([
      isListDue ? tableNames(region) : this.names,
      table && hotKeys({ table, index: index || undefined, since_s: Number(this.window.value) }, region),
      table && callsIn(region)("DescribeTable", { TableName: table }),
    ]);
    if (!isCurrent()) return;
    if (report.value) this.refreshAt = performance.now() + WINDOWS[this.window.value].pollMs - SWITCHES_POLL_MS;
    const isGone = ["ResourceNotFoundException", "ValidationException"].includes(description.reason?.code);
    this.names = names.value ?? this.names;
    if (description.value)
      this.indexes = (description.value.Table.GlobalSecondaryIndexes ?? []).map((one) => one.IndexName);
    this.showChoice(isGone);
    if (isGone) this.showInstead(`The table ${table} does not exist in ${region}. It may have been deleted.`);
    else if (report.value) this.show(report.value);
    else if (table) this.showError(report.reason);
    else if (names.reason) this.showError(names.reason);
    else if (!this.names.length) this.showInstead("No tables yet. Create one under Data or with any DynamoDB client.");
    else {
      history.replaceState(null, "", this.root.hidden ? location.hash : hashOf(this.names[0]));
      this.open(this.names[0]);
    }
  }

  showChoice(isGone) {
    const { table, index, region } = this.wanted;
    showOptions(this.table, this.names ?? [], table);
    showOptions(this.index, ["", ...this.indexes], index, (one) => one || "none (the table)");
    this.fields.table.hidden = this.fields.window.hidden = !table;
    this.fields.index.hidden = isGone || this.index.length < 2;
    this.throttling.choose(region, isGone ? "" : table);
  }

  showInstead(text) {
    setText(this.sentence, text);
    delete this.sentence.dataset.state;
    setText(this.trouble, "");
    this.details.element.hidden = true;
  }

  showError(error) {
    const keepsReport = isTransient(error) && !this.details.element.hidden;
    if (!keepsReport) this.showInstead("");
    setText(this.trouble, `${keepsReport ? "Showing the last known state. " : ""}${error.message}`);
  }

  show(report) {
    const [{ keys_error: keysError }] = report.resources;
    setText(this.trouble, keysError && `The keys cannot be shown. ${keysError}`);
    setText(this.sentence, report.sentence);
    this.sentence.dataset.state = report.finding.state;
    this.details.show(report);
  }
}

// The charts and the hottest keys of the first resource in a report.
class Details {
  constructor() {
    this.title = h("h2");
    this.culprit = h("a");
    this.charts = Object.fromEntries(Object.entries(KINDS).map(([kind, title]) => [kind, new CapacityChart(title)]));
    this.ranking = h(
      "select",
      { onchange: () => this.show(this.report) },
      options(Object.keys(RANKINGS), (one) => RANKINGS[one]),
    );
    this.rankingField = h("label", {}, "Rank keys by ", this.ranking);
    this.lists = h("div", { class: "pair" });
    this.keys = Object.fromEntries(
      Object.keys(KINDS).map((kind) => [
        kind,
        new Panel(this.lists, `Hottest keys by ${kind}`, ["Key", "Share", "Units"], ["Share", "Units"]),
      ]),
    );
    this.throttledList = h("div");
    this.throttledKeys = new Panel(
      this.throttledList,
      "Most throttled keys",
      ["Key", "Share", "Events"],
      ["Share", "Events"],
    );
    this.element = h(
      "div",
      { class: "capacity-details", hidden: true },
      h(
        "section",
        { class: "panel" },
        h("div", { class: "panel-head" }, this.title, this.culprit),
        h(
          "div",
          { class: "pair" },
          Object.values(this.charts).map((chart) => chart.element),
        ),
        chartLegend(),
      ),
      this.rankingField,
      this.lists,
      this.throttledList,
    );
  }

  show(report) {
    this.report = report;
    const {
      table,
      index,
      finding,
      resources: [resource],
    } = report;
    this.element.hidden = finding.state === "idle";
    setText(this.title, `Consumption of ${index ? `the index ${index}` : table}`);
    this.culprit.hidden = !finding.index || finding.index === index;
    this.culprit.href = hashOf(table, finding.index);
    setText(this.culprit, `Show the index ${finding.index}`);
    this.lists.hidden = Boolean(resource.keys_error);
    this.throttledList.hidden = !resource.throttled_keys.length;
    this.throttledKeys.show(resource.throttled_keys.map(keyRow), "");
    this.rankingField.hidden = !Object.keys(KINDS).some((kind) => resource[kind].items.length);
    for (const kind of Object.keys(KINDS)) {
      const keys = resource[kind][this.rankingField.hidden ? "keys" : this.ranking.value];
      this.charts[kind].show(resource[kind], report.step_s);
      this.keys[kind].show(
        keys.map(keyRow),
        keys.length ? "Shares are estimated from a sample." : `No ${kind} of a key in this window.`,
      );
    }
  }
}
