// The controls of the load. The router runs the load, so it does not depend on this page.

import { setLoad } from "./api.js";
import { byId, setText } from "./dom.js";
import { duration } from "./format.js";

export class LoadControls {
  constructor(events) {
    byId("load").addEventListener("click", () => this.toggle(events));
  }

  toggle(events) {
    const report = (error) => events.add({ kind: "bad", text: `cannot change the load: ${error.message}` });
    setLoad(this.isRunning ? 0 : Number(byId("load-rate").value)).catch(report);
  }

  update({ load }) {
    this.isRunning = byId("load-rate").disabled = load.per_s > 0;
    if (this.isRunning) byId("load-rate").value = load.per_s;
    setText(byId("load"), this.isRunning ? "Stop load" : "Start load");
    const state = `Writing and reading the table ${load.table} for another ${duration(load.left_s)}.`;
    setText(byId("load-state"), this.isRunning ? `${state}${load.error && ` Last error: ${load.error}.`}` : "");
  }
}
