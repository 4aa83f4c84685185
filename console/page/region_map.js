// Draws the regions on a ring, with an arrow for each direction of replication. The tables show the same data as text.

import { svg } from "./dom.js";
import { milliseconds } from "./format.js";

const LATE_MS = 1000;
const BOX = { width: 148, height: 52 };
const LABEL_HEIGHT = 20;
const LETTER_WIDTH = 7.2;
// An arrow's offset from the line between the centers of its regions, and its distance from their boxes.
const ASIDE = 12;
const GAP = 6;
const NARROW_PX = 640;

export const lagText = (pair) => (pair.lag_ms === null ? "unknown" : milliseconds(pair.lag_ms));

export function toneOf(pair) {
  if (pair.state === "lost") return "lost";
  return pair.state === "replicating" && pair.lag_ms < LATE_MS ? "well" : "late";
}

function placeOf(number, total, isNarrow) {
  // Two regions do not fit side by side on a phone.
  if (isNarrow && total === 2) return { x: 0, y: 170 * number };
  const radius = total < 2 ? 0 : Math.max(150, 45 * total);
  // Rotate a narrow ring so that no two neighbors are side by side, which would leave no space for their arrows.
  const turn = isNarrow ? Math.PI / (total % 2 ? 2 : total) : 0;
  const angle = (2 * Math.PI * (number - 0.5)) / total + turn;
  const [wide, high] = isNarrow ? [0.8, 1.5] : [1.7, 1];
  return { x: wide * radius * Math.sin(angle), y: -high * radius * Math.cos(angle) };
}

// Returns the distance in direction (dx, dy) from `point`, relative to a box's center, to the box's padded edge.
function distanceToEdge(point, dx, dy) {
  const along = (size, at, step) => (size / 2 + GAP - at * Math.sign(step)) / Math.abs(step);
  return Math.min(along(BOX.width, point.x, dx), along(BOX.height, point.y, dy));
}

function arrow(pair, from, to, pick) {
  const length = Math.hypot(to.x - from.x, to.y - from.y);
  const [dx, dy] = [(to.x - from.x) / length, (to.y - from.y) / length];
  const aside = { x: ASIDE * dy, y: -ASIDE * dx };
  const at = (way, side = 0) => [from.x + aside.x + way * dx + side * dy, from.y + aside.y + way * dy - side * dx];
  const [begin, end] = [distanceToEdge(aside, dx, dy), length - distanceToEdge(aside, -dx, -dy)];
  const text = ["replicating", "unknown", "lost"].includes(pair.state)
    ? lagText(pair)
    : `${pair.state}, ${lagText(pair)}`;
  const width = text.length * LETTER_WIDTH + 14;
  // Place the label near the target. In the middle, the labels of opposite or crossing arrows would overlap.
  const [onArrow, y] = at(begin + 0.7 * (end - begin));
  // Shift the label away from the opposite arrow.
  const x = onArrow + dy * (width / 2 - GAP);
  const shared = {
    class: "flow",
    "data-tone": toneOf(pair),
    "data-state": pair.state,
    onpointerup: () => pick([pair.source, pair.target]),
  };
  return {
    labelBox: { x, y, width, height: LABEL_HEIGHT },
    line: svg(
      "g",
      shared,
      svg("path", { d: `M${at(begin)}L${at(end - 8)}` }),
      svg("polygon", { points: `${at(end)} ${at(end - 11, 5)} ${at(end - 11, -5)}` }),
    ),
    label: svg(
      "g",
      shared,
      svg("rect", { x: x - width / 2, y: y - LABEL_HEIGHT / 2, width, height: LABEL_HEIGHT, rx: 10 }),
      svg("text", { x, y }, text),
    ),
  };
}

function box(region, { x, y }) {
  const widthMax = BOX.width - 16;
  const fitted = region.name.length * LETTER_WIDTH > widthMax && {
    textLength: widthMax,
    lengthAdjust: "spacingAndGlyphs",
  };
  return svg(
    "g",
    { class: "region", "data-tone": region.is_lost ? "lost" : "well" },
    svg("rect", { x: x - BOX.width / 2, y: y - BOX.height / 2, ...BOX, rx: 8 }),
    svg("text", { x, y: y - 9, class: "name", ...fitted }, region.name),
    svg("text", { x, y: y + 11 }, region.is_lost ? "lost" : region.is_local ? "this cluster" : "another cluster"),
  );
}

// `pick([source, target])` is called when an arrow is clicked.
export function drawRegions({ regions, pairs }, pick, widthPx) {
  const places = new Map(
    regions.map((one, number) => [one.name, placeOf(number, regions.length, widthPx < NARROW_PX)]),
  );
  const arrows = pairs
    .filter((one) => places.has(one.source) && places.has(one.target))
    .map((one) => arrow(one, places.get(one.source), places.get(one.target), pick));
  const shapes = [...[...places.values()].map((place) => ({ ...place, ...BOX })), ...arrows.map((one) => one.labelBox)];
  const extent = (axis, size) => {
    const edges = [0, ...shapes.flatMap((shape) => [shape[axis] - shape[size] / 2, shape[axis] + shape[size] / 2])];
    return [Math.min(...edges) - GAP, Math.max(...edges) - Math.min(...edges) + 2 * GAP];
  };
  const [[left, width], [top, height]] = [extent("x", "width"), extent("y", "height")];
  const label = regions.map((one) => one.name + (one.is_lost ? " (lost)" : "")).join(", ");
  return svg(
    "svg",
    { viewBox: `${left} ${top} ${width} ${height}`, width, height, role: "img", "aria-label": label },
    arrows.map((one) => one.line),
    arrows.map((one) => one.label),
    regions.map((one) => box(one, places.get(one.name))),
  );
}
