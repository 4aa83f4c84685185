// The Regions view: regions, the replication lag between them, and global tables. It polls while it is visible.

import { regions, setLink } from "./api.js";
import { h, setText } from "./dom.js";
import { openDialog } from "./editor.js";
import { plural } from "./format.js";
import { cell, figure, Panel, PolledView } from "./panel.js";
import { drawRegions, lagText, toneOf } from "./region_map.js";

const NUMBERS = ["Lag", "Delay"];
const ROWS_SHOWN_MAX = 200;
const TEXT_CLASSES = { lost: "bad", late: "warn-text", well: "" };
const head = (text) => h("th", { scope: "row" }, text);

function pairRow(table, pair) {
  const more =
    { waiting: `: ${pair.problem}`, copying: `: ${plural(pair.copied_items, "item")} so far` }[pair.state] ?? "";
  const member = (name) => (table.members[name] === "ACTIVE" ? name : `${name} (${table.members[name].toLowerCase()})`);
  return h(
    "tr",
    {},
    head(table.name),
    [table.consistency.toLowerCase(), member(pair.source), member(pair.target)].map(cell),
    figure(lagText(pair)),
    h("td", { class: `said ${TEXT_CLASSES[toneOf(pair)]}` }, pair.state + more),
  );
}

// Returns the links that are delayed or paused, and the links between the regions of each global table.
function linksOf(report) {
  const used = report.tables.flatMap(({ members }) => {
    const names = Object.keys(members);
    return names.flatMap((first) =>
      names.filter((second) => first < second).map((second) => ({ first, second, delay_ms: 0 })),
    );
  });
  const byEnds = new Map([...used, ...report.links].map((link) => [`${link.first} ${link.second}`, link]));
  return [...byEnds.keys()].sort().map((ends) => byEnds.get(ends));
}

export class RegionsView extends PolledView {
  constructor(root) {
    super(root, regions);
    this.refusal = h("p", { class: "error", role: "alert" });
    this.map = h("div", { class: "region-map", tabindex: 0, role: "region", "aria-label": "Map of regions" });
    this.note = h("p", { class: "more" });
    this.lost = h("p", { class: "error" });
    root.append(
      this.trouble,
      this.refusal,
      h("section", { class: "panel" }, h("h2", {}, "Regions"), this.map, this.lost, this.note),
    );
    this.links = new Panel(root, "Links", ["Between", "Delay", "State", "Actions"], NUMBERS);
    this.tables = new Panel(root, "Global tables", ["Table", "Consistency", "From", "To", "Lag", "State"], NUMBERS);
  }

  show(report) {
    setText(this.trouble, "");
    const links = linksOf(report);
    const pick = (ends) =>
      this.askForDelay(links.find((link) => ends.includes(link.first) && ends.includes(link.second)));
    this.map.hidden = !report.regions.length;
    this.map.replaceChildren(drawRegions(report, pick, this.map.clientWidth));
    setText(
      this.lost,
      report.regions
        .filter((one) => one.is_lost)
        .map((one) => `${one.name} is lost: ${one.problem}`)
        .join(". "),
    );
    setText(
      this.note,
      report.pairs.length
        ? "Each arrow shows the replication lag: the age of the oldest write that the target has not confirmed. Click an arrow to delay that link."
        : "No table is replicated to another region.",
    );
    const lost = report.regions.filter((one) => one.is_lost).map((one) => one.name);
    this.links.show(
      links.map((link) => this.linkRow(link, lost)),
      links.length ? "Delays and pauses stay in effect until you remove them, even across restarts." : "No links.",
    );
    const rows = report.tables.flatMap((table) => table.pairs.map((pair) => [table, pair]));
    const more = rows.length > ROWS_SHOWN_MAX ? "To see all rows, run: trizone region --json" : "";
    this.tables.show(
      rows.slice(0, ROWS_SHOWN_MAX).map((row) => pairRow(...row)),
      rows.length ? more : "No global tables. To add a region to a table, call UpdateTable with ReplicaUpdates.",
    );
  }

  linkRow(link, lost) {
    const between = `${link.first} and ${link.second}`;
    const button = (role, text, onclick) =>
      h(
        "button",
        { type: "button", id: `${role}:${link.first}:${link.second}`, "aria-label": `${text} ${between}`, onclick },
        text,
      );
    const toggle = () =>
      this.change(link, { is_paused: !link.is_paused }).catch((error) => setText(this.refusal, error.message));
    const lostEnd = [link.first, link.second].find((end) => lost.includes(end));
    const reasons = [lostEnd && `down: ${lostEnd} is lost`, link.is_paused && "paused"].filter(Boolean);
    const state =
      (reasons.join("; ") || "open") + (link.is_uneven ? "; one region missed the last change, so apply it again" : "");
    return h(
      "tr",
      {},
      head(between),
      figure(link.delay_ms ? `${link.delay_ms.toLocaleString("en")} ms` : "none"),
      h("td", { class: lostEnd ? "bad" : state !== "open" && "warn-text" }, state),
      cell(
        h(
          "div",
          { class: "buttons" },
          button("delay", "Delay", () => this.askForDelay(link)),
          button("pause", link.is_paused ? "Resume" : "Pause", toggle),
        ),
      ),
    );
  }

  askForDelay(link) {
    const set = h(
      "button",
      {
        type: "button",
        class: "primary",
        onclick: () => delay.reportValidity() && guard(() => this.change(link, { delay_ms: delay.valueAsNumber })),
      },
      "Set",
    );
    const delay = h("input", {
      type: "number",
      min: 0,
      required: true,
      value: link.delay_ms,
      onkeydown: (event) => event.key === "Enter" && set.click(),
    });
    const guard = openDialog(
      `Delay between ${link.first} and ${link.second}`,
      [h("label", { class: "field" }, "One-way delay in milliseconds (0 for none)", delay)],
      [set],
    );
  }

  async change({ first, second }, wanted) {
    setText(this.refusal, "");
    const { missed } = await setLink({ first, second, ...wanted });
    setText(
      this.refusal,
      Object.entries(missed)
        .map(
          ([name, why]) => `${name} did not receive this change. Apply it again when the region is reachable. ${why}`,
        )
        .join(" "),
    );
    if (this.pollAt !== Infinity) this.pollAt = 0;
    this.poll();
  }
}
