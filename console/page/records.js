// The Stream tab of a table: the newest records of its stream. It sends requests only while it is visible.

import { callsIn } from "./api.js";
import { alertOf, button, h, labelled, setText, stackingTable } from "./dom.js";
import { openDialog } from "./editor.js";
import { shown } from "./expressions.js";
import { cut, errorText, plural, when } from "./format.js";
import { isTransient, sleep } from "./paging.js";
import { cell } from "./panel.js";
import { StreamReader } from "./stream_reader.js";
import { askToEnableStream } from "./table_dialogs.js";

const POLL_MS = 1000;
const RECORDS_SHOWN_MAX = 200;
const IMAGE_CHARACTERS_MAX = 200;
const HEADINGS = ["Time", "Event", "Key", "Old image", "New image"].map((text) => ({ text }));

// The attributes of an image that are not among `keys`.
function imageText(image = {}, keys = {}) {
  const attributes = Object.entries(image).filter(([name]) => !Object.hasOwn(keys, name));
  return cut(attributes.map(([name, value]) => `${name}: ${shown(value)}`).join(", "), IMAGE_CHARACTERS_MAX);
}

function recordRow(record) {
  const { Keys: keys, OldImage: before, NewImage: after, ApproximateCreationDateTime: atS } = record.dynamodb;
  const open = () =>
    openDialog(
      "Stream record",
      [h("pre", { tabindex: 0, role: "region", "aria-label": "Record as JSON" }, JSON.stringify(record, null, 2))],
      [],
    );
  return labelled(
    HEADINGS,
    h(
      "tr",
      {},
      h("th", { scope: "row" }, button(when(atS * 1000), open, { class: "link", title: "Open the full record" })),
      cell(record.userIdentity ? `${record.eventName} (expired)` : record.eventName),
      [imageText(keys), imageText(before, keys), imageText(after, keys)].map((text) =>
        h("td", { class: "said" }, text),
      ),
    ),
  );
}

export class RecordsTab {
  // `changed()` is called after a stream was enabled.
  constructor(table, region, changed) {
    this.table = table;
    this.region = region;
    this.element = h("div", { class: "records" });
    if (!table.StreamSpecification?.StreamEnabled) {
      this.element.append(
        h("p", { class: "more" }, "This table has no stream. Enable one to watch its changes."),
        h(
          "div",
          {},
          button("Enable stream", () => askToEnableStream(table, region, changed), { class: "primary" }),
        ),
      );
      return;
    }
    this.status = h("p", {});
    this.trouble = alertOf("");
    this.pause = button("Pause", () => this.setPaused(!this.isPaused));
    const list = stackingTable(HEADINGS, []);
    this.rows = list.tBodies[0];
    this.list = h("div", { class: "scroll", tabindex: 0, role: "region", "aria-label": "Stream records" }, list);
    this.element.append(
      h(
        "div",
        { class: "result-head" },
        this.status,
        h(
          "div",
          { class: "actions" },
          this.pause,
          button("Clear", () => this.restart(Date.now() / 1000)),
          button("Read from the start", () => this.restart(null)),
        ),
      ),
      this.trouble,
      this.list,
    );
    this.restart(Date.now() / 1000);
  }

  restart(nowS) {
    this.reader = new StreamReader(callsIn(this.region), this.table.LatestStreamArn, nowS);
    this.count = 0;
    this.isConnected = false;
    this.rows.replaceChildren();
    this.setPaused(false);
  }

  setPaused(isPaused) {
    this.isPaused = isPaused;
    setText(this.pause, isPaused ? "Resume" : "Pause");
    this.showStatus();
    this.show();
  }

  // Polls until the tab is hidden or paused. The reader keeps its position in the meantime.
  async show() {
    if (!this.reader || this.isPolling) return;
    this.isPolling = true;
    const isWanted = () =>
      !this.isPaused && !this.reader.hasEnded && !document.hidden && this.element.offsetParent !== null;
    while (isWanted()) {
      const { reader } = this;
      const result = await reader.poll(isWanted);
      if (reader !== this.reader) continue;
      this.add(result);
      if (!result.isBehind) await sleep(POLL_MS);
    }
    this.isPolling = false;
  }

  add({ records, error }) {
    this.count += records.length;
    this.isConnected = !error;
    this.rows.prepend(...records.slice(-RECORDS_SHOWN_MAX).reverse().map(recordRow));
    while (this.rows.children.length > RECORDS_SHOWN_MAX) this.rows.lastChild.remove();
    const gap = this.reader.hasGap
      ? "Some records may be missing, because they were trimmed before they were read."
      : "";
    setText(this.trouble, error ? errorText(error) : gap);
    if (error && !isTransient(error)) this.setPaused(true);
    this.showStatus();
  }

  showStatus() {
    const state = this.reader.hasEnded
      ? "The stream was disabled"
      : this.isPaused
        ? "Paused"
        : this.isConnected
          ? "Watching"
          : "Connecting";
    const since = this.reader.nowS === null ? "since the start" : `since ${when(this.reader.nowS * 1000)}`;
    const shownCount = this.count > RECORDS_SHOWN_MAX ? ` · showing the newest ${RECORDS_SHOWN_MAX}` : "";
    setText(this.status, `${state} · ${plural(this.count, "record")} ${since}${shownCount}`);
    this.list.hidden = this.count === 0;
  }
}
