// The panel of the Capacity view that shows whether throttling is on, and switches it as `trizone throttle` does.

import { setThrottling, throttling } from "./api.js";
import { button, h, setText } from "./dom.js";
import { listed, plural } from "./format.js";

const word = (isOn) => (isOn ? "on" : "off");

function tableText(name, own, isOn) {
  if (!isOn) return `Off for ${name}: consumption is counted, but no request is refused.`;
  if (typeof own?.left !== "number") return `On for ${name}: requests beyond its limits are refused.`;
  return `On for ${name}: ${own.index ? `the index ${own.index}` : "the table"} started with ${plural(own.left, "unit")}${own.frozen ? " and gets no more" : ""}.`;
}

export class ThrottlingPanel {
  constructor() {
    this.texts = { table: h("span"), cluster: h("span") };
    this.buttons = {
      table: button("", () => this.switchTable()),
      cluster: button("", () => this.set({ state: word(!this.report.on) })),
    };
    this.rows = {
      table: h("li", {}, this.texts.table, this.buttons.table),
      cluster: h("li", {}, this.texts.cluster, this.buttons.cluster),
    };
    this.list = h("ul", { class: "switches", "aria-live": "polite", hidden: true }, this.rows.table, this.rows.cluster);
    this.trouble = h("p", { class: "error", role: "alert" });
    this.outcome = h("p", { class: "error", role: "alert" });
    this.element = h("section", { class: "panel" }, h("h2", {}, "Throttling"), this.list, this.trouble, this.outcome);
    this.target = { region: "", table: "" };
    this.changes = 0;
    this.sending = Promise.resolve();
  }

  // Without a table, only the cluster's switch is shown.
  choose(region, table) {
    if (region === this.target.region && table === this.target.table) return;
    this.target = { region, table };
    setText(this.outcome, "");
    if (this.report) this.show(this.report);
  }

  async poll() {
    const changes = this.changes;
    try {
      const report = await throttling();
      // A report from before a change must not replace the newer one.
      if (changes === this.changes) this.show(report);
      setText(this.trouble, "");
    } catch (error) {
      this.list.hidden = true;
      setText(this.trouble, error.message);
    }
  }

  show(report) {
    const { region, table } = this.target;
    const own = report.tables.find((one) => one.region === region && one.table === table);
    const exceptions = report.tables.filter((one) => one.on !== report.on).length;
    this.report = report;
    this.isOn = (own ?? report).on;
    this.list.hidden = false;
    this.rows.table.hidden = !table;
    setText(this.texts.table, tableText(table, own, this.isOn));
    setText(this.buttons.table, `Turn ${word(!this.isOn)} for this table`);
    setText(
      this.texts.cluster,
      `${report.on ? "On" : "Off"} for the cluster${exceptions ? `, with ${plural(exceptions, "exception")}` : ""}.`,
    );
    setText(this.buttons.cluster, `Turn ${word(!report.on)} for all tables`);
  }

  // Toggles the table's throttling. If the result equals the cluster's state, the table's override is removed.
  switchTable() {
    this.set({ ...this.target, state: this.isOn === this.report.on ? word(!this.isOn) : "default" });
  }

  // Changes are sent in order. The buttons stay enabled, because a disabled button loses the focus.
  set(request) {
    this.sending = this.sending.then(() => this.send(request));
  }

  async send(request) {
    setText(this.outcome, "");
    try {
      const report = await setThrottling(request);
      this.changes++;
      this.show(report);
      if (report.unconfirmed.length) setText(this.outcome, `${listed(report.unconfirmed)} did not confirm the change.`);
    } catch (error) {
      setText(this.outcome, error.message);
    }
  }
}
