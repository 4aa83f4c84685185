// Four small charts of the samples that the router has recorded, with elections marked in each.

import { byId, h, setText, svg } from "./dom.js";
import { clock, count, listed, milliseconds } from "./format.js";
import { isReplicaBehind } from "./map.js";

const MINUTE_MS = 60_000;
const WIDTH = 240;
const HEIGHT = 52;
// A chart has a logarithmic scale if its peak is more than this many times its normal level.
const SPIKE_RATIO = 10;

// Each line has a style, a name, and a function that returns its value in a sample.
const CHARTS = [
  {
    name: "Requests",
    lines: [
      ["main", "requests", (one) => one.perS],
      ["warn", "throttled", (one) => one.throttledPerS],
      ["bad", "errors", (one) => one.errorsPerS],
    ],
    now: (one) => `${count(one.perS)}/s`,
    axis: (top) => `${count(top)}/s`,
    more: (one) =>
      `${count(one.errorsPerS)} errors/s${one.throttledPerS ? `, ${count(one.throttledPerS)} throttled/s` : ""}`,
  },
  {
    name: "Median latency",
    lines: [
      ["main", "median", (one) => one.p50],
      ["faint", "p99", (one) => one.p99],
    ],
    now: (one) => milliseconds(one.p50),
    more: (one) => (one.p99 === null ? "no requests" : `99th percentile: ${milliseconds(one.p99)}`),
    axis: milliseconds,
  },
  {
    name: "Staleness",
    lines: [["warn", "staleness", (one) => one.behindMs]],
    now: (one) => (one.behindMs ? milliseconds(one.behindMs) : one.unknown ? "unknown" : "none"),
    more: (one) =>
      [one.behindMs && `${one.behindNode} is furthest behind`, one.unknown].filter(Boolean).join("; ") ||
      "all followers up to date",
    axis: milliseconds,
  },
  {
    name: "Elections",
    lines: [["main", "elections", (one) => one.elections]],
    now: (one) => (one.terms ? count(one.terms) : "unknown"),
    more: () => "since cluster creation",
    axis: (top) => `${count(top)} at once`,
  },
];

export class Charts {
  constructor(root) {
    this.tiles = CHARTS.map((chart) => {
      const now = h("strong");
      const more = h("span", { class: "more" });
      const peaks = h("p", { class: "peaks" });
      const scaleName = h("span", { class: "axis" });
      const drawing = svg("svg", { role: "img", viewBox: `0 0 ${WIDTH} ${HEIGHT}`, preserveAspectRatio: "none" });
      const times = h("p", { class: "times" });
      root.append(
        h(
          "div",
          { class: "tile" },
          h("h3", {}, chart.name),
          now,
          more,
          h("div", { class: "plot" }, drawing, scaleName),
          times,
          peaks,
        ),
      );
      return { chart, now, more, peaks, scaleName, drawing, times };
    });
  }

  update(snapshot) {
    const followers = snapshot.partitions.flatMap((one) => one.replicas).filter(isReplicaBehind);
    const last = followers.reduce((worst, one) => (worst && worst.behind_ms >= one.behind_ms ? worst : one), null);
    const { samples, chart_ms: spanMs, elections: terms } = snapshot.history;
    // Round the span of the samples up to whole minutes, so that the charts of a new router fill their width.
    const minutes = Math.max(1, Math.ceil(Math.min(spanMs, samples.at(-1)[0] - samples[0][0]) / MINUTE_MS));
    this.spanMs = minutes * MINUTE_MS;
    this.title = minutes === 1 ? "Last minute" : `Last ${minutes} minutes`;
    setText(byId("traffic-title"), this.title);
    this.snapshots = samples.map(([atMs, perS, errorsPerS, p50, p99, behindMs, elections, throttledPerS]) => ({
      atMs,
      perS,
      errorsPerS,
      p50,
      p99,
      behindMs,
      elections,
      throttledPerS,
    }));
    Object.assign(this.snapshots.at(-1), { behindNode: last?.node, unknown: unknownStaleness(snapshot), terms });
    for (const tile of this.tiles) this.draw(tile);
  }

  draw({ chart, now, more, peaks, scaleName, drawing, times }) {
    const latest = this.snapshots.at(-1);
    setText(now, chart.now(latest));
    setText(more, chart.more(latest));
    times.replaceChildren(...[1, 0.5, 0].map((share) => h("time", {}, clock(latest.atMs - share * this.spanMs))));
    const series = chart.lines.map(([kind, name, value]) => ({ kind, name, values: this.snapshots.map(value) }));
    const scale = scaleFor(series);
    setText(scaleName, scale.isLogarithmic ? "log scale" : "");
    setText(peaks, peaksText(series, chart.axis));
    const x = (index) => WIDTH * (1 - (latest.atMs - this.snapshots[index].atMs) / this.spanMs);
    const y = (value) => HEIGHT - 2 - (HEIGHT - 6) * scale.share(value);
    const marks = this.snapshots.flatMap((snapshot, index) =>
      snapshot.elections ? [svg("line", { class: "election", x1: x(index), x2: x(index), y1: 0, y2: HEIGHT })] : [],
    );
    // Draw the warning and error lines only if they have a nonzero value.
    const drawn = series.filter(({ kind, values }) => !["bad", "warn"].includes(kind) || values.some(Boolean));
    const lines = drawn.map(({ kind, values }) => svg("path", { class: kind, d: path(values, x, y) }));
    drawing.replaceChildren(...marks, ...lines);
    drawing.setAttribute("aria-label", `${chart.name}, ${this.title.toLowerCase()}: now ${now.textContent}`);
  }
}

// `share` maps a value to its share of the chart's height. The normal level is the lower quartile of the first line's
// nonzero values, so a spike can last for most of the chart's time without flattening the rest.
export function scaleFor(series) {
  const highest = Math.max(0, ...series.flatMap(({ values }) => values));
  const sorted = series[0].values.filter(Boolean).sort((one, other) => one - other);
  const normal = sorted[Math.floor(sorted.length / 4)] ?? highest;
  const isLogarithmic = highest > SPIKE_RATIO * normal;
  const stretch = (value) => (isLogarithmic ? Math.log1p((SPIKE_RATIO * value) / normal) : value);
  return { isLogarithmic, share: (value) => stretch(value) / (stretch(highest) || 1) };
}

// States the peak of each line that has one. Non-breaking spaces keep each name with its value.
export function peaksText(series, format) {
  const peaks = series
    .filter(({ values }) => values.some(Boolean))
    .map(({ name, values }) => `${name} ${format(Math.max(...values))}`);
  return peaks.length ? `peak: ${peaks.map((peak) => peak.replaceAll(" ", "\u00a0")).join(", ")}` : "";
}

// Returns the reason why the staleness of some follower is unknown, or "" if it is known for all.
function unknownStaleness(snapshot) {
  const unreachable = new Set(
    snapshot.partitions
      .flatMap((one) => one.replicas)
      .filter((one) => one.role === "unknown")
      .map((one) => one.node),
  );
  if (unreachable.size) return `${listed([...unreachable].sort())} unreachable`;
  return snapshot.partitions.some((one) => !one.leader) ? "no leader to compare with" : "";
}

// A line with gaps where there is no value. `h0` makes a single value visible as a dot.
function path(values, x, y) {
  let isDrawing = false;
  return values
    .map((value, index) => {
      if (value === null) {
        isDrawing = false;
        return "";
      }
      const step = `${isDrawing ? "L" : "M"}${x(index).toFixed(1)} ${y(value).toFixed(1)}h0`;
      isDrawing = true;
      return step;
    })
    .join("");
}
