// The recovery timeline of one table: its changes, backups and gaps, and the selected second.
// Invariant: the selected second does not change as the recovery window advances.

import { h, setText, svg } from "./dom.js";
import { bytes, clock, moment, plural, tableName } from "./format.js";

const BARS = 160;
const LABEL_PX = 240;
const SPANS_S = { "Entire window": Infinity, "1 day": 86400, "1 hour": 3600, "10 minutes": 600, "1 minute": 60 };
const STEPS_S = {
  ArrowLeft: -1,
  ArrowDown: -1,
  ArrowRight: 1,
  ArrowUp: 1,
  PageDown: -3600,
  PageUp: 3600,
  Home: -Infinity,
  End: Infinity,
};
const within = (value, low, high) => Math.max(low, Math.min(high, value));
const percent = (share) => `${100 * share}%`;

// Counts the changes in each of BARS equal intervals. The changes of an activity entry are spread evenly over its span.
function bars(activity, fromMs, toMs) {
  const heights = Array(BARS).fill(0);
  const place = (atMs) => (BARS * (atMs - fromMs)) / (toMs - fromMs);
  for (const [beginMs, endMs, changes] of activity) {
    const [left, right] = [place(beginMs), place(Math.max(endMs, beginMs + 1))];
    for (let bar = Math.max(0, Math.floor(left)); bar < Math.min(BARS, right); bar++) {
      heights[bar] += (changes * (Math.min(right, bar + 1) - Math.max(left, bar))) / (right - left);
    }
  }
  return heights;
}

// Creates the axis labels. Each is placed at the exact position of a whole second.
function ticks(fromS, spanS, widthPx) {
  const label = spanS >= SPANS_S["1 day"] ? moment : clock;
  const parts = within(Math.floor(widthPx / LABEL_PX), 1, spanS);
  return Array.from({ length: parts + 1 }, (_, tick) => {
    const offsetS = Math.round((spanS * tick) / parts);
    return svg("text", { x: percent(offsetS / spanS), y: 17 }, label(1000 * (fromS + offsetS)));
  });
}

const key = (name, text) =>
  h(
    "li",
    {},
    svg("svg", { "aria-hidden": "true" }, svg("rect", { class: name, x: 2, y: 2, width: 12, height: 12 })),
    text,
  );

export class Timeline {
  // `restore(second)` is called with the selected time, in seconds since the epoch.
  constructor(arn, restore) {
    const name = tableName(arn);
    // While this is null, the selection follows the latest restorable second.
    this.pickedS = null;
    this.facts = h("p", { class: "more" });
    this.span = h(
      "select",
      { onchange: () => this.zoom() },
      Object.keys(SPANS_S).map((text) => h("option", {}, text)),
    );
    this.drawing = svg("svg", { "aria-hidden": "true" });
    this.slider = h(
      "div",
      {
        class: "timeline",
        role: "slider",
        tabindex: 0,
        "aria-label": `Timeline of ${name}`,
        onkeydown: (event) => this.press(event),
        onpointerdown: (event) => {
          this.slider.setPointerCapture(event.pointerId);
          this.point(event);
        },
        onpointermove: (event) => this.slider.hasPointerCapture(event.pointerId) && this.point(event),
      },
      this.drawing,
    );
    this.ticks = svg("svg", { class: "ticks", "aria-hidden": "true" });
    this.typed = h("input", {
      type: "datetime-local",
      step: 1,
      oninput: () => this.pick(Date.parse(this.typed.value) / 1000),
    });
    this.button = h(
      "button",
      { type: "button", class: "primary", onclick: () => restore(this.chosenS) },
      "Restore to this time",
    );
    this.refusal = h("p", { class: "error", role: "status" });
    this.trouble = h("p", { class: "error" });
    this.element = h(
      "section",
      { class: "panel recovery", "aria-label": `Recovery of ${name}` },
      h("div", { class: "panel-head" }, h("h2", {}, name), this.facts, h("label", {}, "Show ", this.span)),
      this.slider,
      this.ticks,
      h(
        "ul",
        { class: "legend" },
        key("changes", "changes"),
        key("backup", "backup"),
        key("missing", "missing"),
        h(
          "li",
          {},
          "Click or drag to select a time. Arrow keys move 1 second (1 minute with Shift), Page Up and Page Down 1 hour.",
        ),
      ),
      h(
        "div",
        { class: "fields" },
        h("label", { class: "field" }, "Local time", this.typed),
        this.button,
        this.refusal,
      ),
      this.trouble,
    );
  }

  get chosenS() {
    return this.pickedS ?? this.lastS;
  }

  update(recovery, backups) {
    this.recovery = recovery;
    this.backups = backups;
    this.firstS = Math.ceil(recovery.earliest_ms / 1000);
    this.lastS = Math.max(this.firstS, Math.floor(recovery.latest_ms / 1000));
    const copying = recovery.done < 1 ? ` · copying the table, ${Math.floor(100 * recovery.done)} %` : "";
    setText(
      this.facts,
      `Restorable from ${moment(this.firstS * 1000)} · retained for ${plural(recovery.days, "day")} · ${bytes(recovery.stored_bytes)} stored${copying}`,
    );
    const missing = recovery.missing.map(([fromMs, toMs]) => `Missing: ${moment(fromMs)} to ${moment(toMs + 999)}.`);
    setText(this.trouble, [...missing, recovery.problem && `Waiting: ${recovery.problem}`].filter(Boolean).join(" "));
    this.draw();
  }

  press(event) {
    if (!(event.key in STEPS_S) || event.altKey || event.ctrlKey || event.metaKey) return;
    event.preventDefault();
    this.pick(
      within((this.chosenS || this.lastS) + STEPS_S[event.key] * (event.shiftKey ? 60 : 1), this.firstS, this.lastS),
    );
  }

  point(event) {
    this.slider.focus();
    const { left, width } = this.drawing.getBoundingClientRect();
    this.pick(Math.round(this.fromS + within((event.clientX - left) / width, 0, 1) * (this.toS - this.fromS)));
  }

  // `second` is NaN while the typed time is incomplete.
  pick(second) {
    this.pickedS = second;
    this.draw();
  }

  zoom() {
    this.fromS = undefined;
    this.draw();
  }

  whyNot() {
    const { earliest_ms: earliestMs, latest_ms: latestMs, missing } = this.recovery;
    const atMs = this.chosenS * 1000;
    if (latestMs < this.firstS * 1000) return "No restore point is available yet.";
    if (!(earliestMs <= atMs && atMs <= latestMs)) return "Select a time within the recovery window.";
    return missing.some(([fromMs, toMs]) => fromMs <= atMs && atMs <= toMs)
      ? "This time cannot be restored: the archive is damaged, or a clock was ahead."
      : "";
  }

  draw() {
    const atS = within(this.chosenS || this.lastS, this.firstS, this.lastS);
    const spanS = within(this.lastS - this.firstS, 1, SPANS_S[this.span.value]);
    // Scroll only when the selection leaves the visible range. Otherwise the timeline would move under the pointer.
    const isShown = this.fromS <= atS && atS <= this.fromS + spanS;
    this.fromS = within(isShown ? this.fromS : atS - Math.floor(spanS / 2), this.firstS, this.lastS - spanS);
    this.toS = this.fromS + spanS;
    this.drawing.replaceChildren(...this.shapes(atS * 1000));
    this.ticks.replaceChildren(...ticks(this.fromS, spanS, this.slider.clientWidth));
    Object.assign(this.slider, {
      ariaValueMin: this.firstS,
      ariaValueMax: this.lastS,
      ariaValueNow: atS,
      ariaValueText: moment(atS * 1000),
    });
    if (document.activeElement !== this.typed && this.chosenS) this.typed.value = moment(this.chosenS * 1000);
    setText(this.refusal, this.whyNot());
    this.button.disabled = Boolean(this.whyNot());
  }

  shapes(atMs) {
    const [fromMs, toMs] = [this.fromS * 1000, this.toS * 1000];
    const share = (timeMs) => within((timeMs - fromMs) / (toMs - fromMs), 0, 1);
    const heights = bars(this.recovery.activity, fromMs, toMs);
    const highest = Math.max(...heights);
    return [
      ...this.recovery.missing.map(([beginMs, endMs]) =>
        svg("rect", {
          class: "missing",
          x: percent(share(beginMs)),
          width: percent(share(endMs) - share(beginMs)),
          height: "100%",
        }),
      ),
      ...heights.flatMap((changes, bar) => {
        const height = Math.max(0.04, (0.75 * changes) / highest);
        return changes
          ? [
              svg("rect", {
                class: "changes",
                x: percent(bar / BARS),
                width: percent(0.8 / BARS),
                y: percent(1 - height),
                height: percent(height),
              }),
            ]
          : [];
      }),
      ...this.backups
        .filter((one) => fromMs <= one.moment_ms && one.moment_ms <= toMs)
        .map((one) =>
          svg(
            "rect",
            {
              class: "backup",
              x: percent(share(one.moment_ms)),
              y: 5,
              width: 10,
              height: 10,
              transform: "translate(-5)",
            },
            svg("title", {}, `${one.name}, ${moment(one.moment_ms)}`),
          ),
        ),
      svg("line", { class: "picked", x1: percent(share(atMs)), x2: percent(share(atMs)), y2: "100%" }),
    ];
  }
}
