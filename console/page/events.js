// The events that the router has recorded, and the results of fault buttons. New ones are announced to screen readers.

import { byId, h } from "./dom.js";
import { when } from "./format.js";

const EVENTS_MAX = 200;
const ANNOUNCE_MS = 1500;

export class Events {
  constructor(root) {
    this.root = root;
    this.lastNumber = null;
    this.unannounced = [];
  }

  update({ history }) {
    const fresh = history.events.filter((one) => one.number > (this.lastNumber ?? 0));
    // Events from before the page was opened are listed but not announced.
    for (const one of fresh) this[this.lastNumber === null ? "list" : "add"](one, one.at_ms);
    this.lastNumber = fresh.at(-1)?.number ?? this.lastNumber;
  }

  list({ kind, text, partition = null }, atMs) {
    this.root.prepend(
      h(
        "li",
        { class: kind },
        h("time", {}, when(atMs)),
        h("span", {}, partition === null ? text : h("a", { href: `#partition/${partition}` }, text)),
      ),
    );
    while (this.root.children.length > EVENTS_MAX) this.root.lastElementChild.remove();
  }

  add({ kind, text, partition }, atMs = Date.now()) {
    this.list({ kind, text, partition }, atMs);
    this.unannounced.push(text);
    // Announce events in batches, because each announcement interrupts the previous one.
    this.timer ??= setTimeout(() => {
      byId("announcer").textContent = this.unannounced.join(". ");
      this.unannounced = [];
      this.timer = null;
    }, ANNOUNCE_MS);
  }
}
