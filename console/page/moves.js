// The moves of replicas with their progress, and advice on nodes that are down or do not serve.

import { h } from "./dom.js";
import { bytes, partitionName, plural } from "./format.js";

export class Moves {
  constructor(list, advice) {
    this.list = list;
    this.advice = advice;
    this.shownAdvice = "";
  }

  update({ moves, planned_moves: planned, advice }) {
    const rows = moves.map(moveRow);
    if (planned) rows.push(h("li", { class: "more" }, `${plural(planned, "move")} still planned`));
    this.list.replaceChildren(...rows);
    this.list.hidden = !rows.length;
    // Redraw the advice only when it changes, so that a selected command stays selected.
    if (this.shownAdvice === JSON.stringify(advice)) return;
    this.shownAdvice = JSON.stringify(advice);
    this.advice.replaceChildren(...advice.map((line) => h("p", {}, line)));
  }
}

function moveRow({ partition, source, destination, phase, copied_bytes: copied, percent }) {
  const route = `${partitionName(partition)} from ${source} to ${destination}`;
  return h(
    "li",
    {},
    h("progress", { max: 100, value: percent, "aria-label": route }),
    h("span", {}, route),
    h("span", { class: "more" }, phase === "copying" ? `copying, ${bytes(copied)} (about ${percent} %)` : phase),
  );
}
