// A titled table with a note below it.

import { h, setText, stackingTable } from "./dom.js";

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
