// The chart of either the reads or the writes of a table or global index: consumption, capacity and throttled events.

import { h, setText, svg } from "./dom.js";
import { count, plural, when } from "./format.js";

const HEIGHT = 100;
// Events are marked in a strip below the chart.
const STRIP = { top: HEIGHT + 3, height: 6 };
// A capacity of more than this many times the peak is left out, because it would flatten the consumption.
const HEADROOM_MAX = 10;

// The value at the top of the chart.
export function scaleOf(series) {
  const peak = Math.max(0, ...series.map((point) => point.consumed));
  const capacities = series
    .map((point) => point.capacity)
    .filter((capacity) => !peak || capacity <= HEADROOM_MAX * peak);
  return Math.max(peak, ...capacities) || 1;
}

// Each point is the average of an interval, so it is drawn as a step that is one unit wide.
const steps = (values, top) =>
  values.map((value, index) => `V${(HEIGHT * (1 - value / top)).toFixed(1)}H${index + 1}`).join("");

// Marks the intervals that have events in `member`.
const marks = (series, member) =>
  series.map((point, index) => (point[member] ? `M${index} ${STRIP.top}h1v${STRIP.height}h-1z` : "")).join("");

const rate = (units) => `${count(units)} ${units === 1 ? "unit" : "units"}/s`;
const swatch = (kind, text) => h("li", {}, h("span", { class: `swatch ${kind}` }), text);

export const chartLegend = () =>
  h(
    "ul",
    { class: "legend", "aria-label": "Legend" },
    swatch("consumed", "consumed"),
    swatch("capacity", "capacity"),
    swatch("throttled", "throttled"),
    swatch("would-throttle", "would be throttled"),
  );

export class CapacityChart {
  constructor(title) {
    this.title = title;
    this.figures = h("p");
    this.events = h("p", { class: "more" });
    this.top = h("p", { class: "more", "aria-hidden": "true" });
    this.drawing = svg("svg", { role: "img", preserveAspectRatio: "none" });
    this.times = h("p", { class: "more times" });
    this.plot = h("div", { class: "usage" }, this.top, this.drawing, this.times);
    this.element = h("div", {}, h("h3", {}, title), this.figures, this.events, this.plot);
  }

  // `flow` is the `reads` or `writes` of a resource in the report of /api/keys.
  show(flow, stepS) {
    const { series } = flow;
    const capacity = `${count(flow.capacity)} ${flow.mode === "provisioned" ? "provisioned" : "available on demand"}`;
    setText(this.figures, `Peak of ${rate(flow.peak)}, ${capacity}`);
    const events = [
      flow.throttled > 0 && `${plural(flow.throttled, "event")} throttled`,
      flow.would_throttle > 0 && `${plural(flow.would_throttle, "event")} would have been throttled`,
    ]
      .filter(Boolean)
      .join("; ");
    setText(this.events, events || "No throttled events");
    this.events.classList.toggle("warn-text", Boolean(events));
    this.plot.hidden = !series.length;
    if (series.length) this.draw(series, stepS);
  }

  draw(series, stepS) {
    const top = scaleOf(series);
    const capacities = series.map((point) => point.capacity);
    const [from, to] = [series[0].time_ms, series.at(-1).time_ms + 1000 * stepS].map(when);
    setText(this.top, `${rate(top)}${capacities.some((one) => one > top) ? " (the capacity is above the chart)" : ""}`);
    this.times.replaceChildren(h("span", {}, from), h("span", {}, `${stepS} s averages`), h("span", {}, to));
    this.drawing.setAttribute("viewBox", `0 -1 ${series.length} ${STRIP.top + STRIP.height + 1}`);
    this.drawing.setAttribute(
      "aria-label",
      `${this.title} from ${from} to ${to}. ${this.figures.textContent}. ${this.events.textContent}.`,
    );
    this.drawing.replaceChildren(
      svg("path", { class: "would-throttle", d: marks(series, "would_throttle") }),
      svg("path", { class: "throttled", d: marks(series, "throttled") }),
      svg("path", {
        class: "consumed",
        d: `M0 ${HEIGHT}${steps(
          series.map((point) => point.consumed),
          top,
        )}V${HEIGHT}`,
      }),
      svg("path", { class: "capacity", d: `M0 ${HEIGHT * (1 - capacities[0] / top)}${steps(capacities, top)}` }),
    );
  }
}
