// A titled table with a note below it, and the base class of the views that poll for a report.

import { failureText } from "./api.js";
import { alertOf, h, setText, stackingTable } from "./dom.js";

const POLL_PAUSE_MS = 1000;

export const cell = (text) => h("td", {}, text);
export const figure = (text) => h("td", { class: "number" }, text);

export class Panel {
  constructor(root, title, headings, numbers) {
    this.headings = headings.map((text) => ({ text, number: numbers.includes(text) }));
    this.note = h("p", { class: "more" });
    this.body = h("div", { class: "scroll", tabindex: 0, role: "region", "aria-label": title });
    root.append(h("section", { class: "panel" }, h("h2", {}, title), this.body, this.note));
  }

  show(rows, note) {
    const made = rows.length ? stackingTable(this.headings, rows) : new Text();
    setText(this.note, note);
    if (made.isEqualNode(this.body.firstChild)) return;
    // A button with an id keeps the focus while its table changes.
    const focused = this.body.contains(document.activeElement) && document.activeElement.id;
    this.body.replaceChildren(made);
    if (focused) document.getElementById(focused)?.focus({ preventScroll: true });
  }
}

// Fetches a report while the view is visible, one request at a time, and passes it to the subclass's `show`.
export class PolledView {
  constructor(root, fetchReport) {
    this.root = root;
    this.fetchReport = fetchReport;
    this.pollAt = 0;
    this.trouble = alertOf("");
  }

  async poll() {
    if (this.root.hidden || document.hidden || performance.now() < this.pollAt) return;
    this.pollAt = Infinity;
    try {
      this.show(await this.fetchReport());
    } catch (error) {
      setText(this.trouble, this.errorText(error));
    }
    this.pollAt = performance.now() + POLL_PAUSE_MS;
  }

  show(_report) {}

  errorText(error) {
    return failureText(error);
  }
}
