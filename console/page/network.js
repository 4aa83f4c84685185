// Draws the network on the map: routers above nodes, and the links between them.
// Invariant: a cut or slow link differs from an intact one in its line and its symbol, not only in colour.

import { svg } from "./dom.js";
import { linkText, routerText } from "./troubles.js";

const ROUTER_Y = 18;
const NODE_Y = 88;
const BOX_PX = 20;
const CHARACTER_PX = 8;
// The arc between adjacent nodes is the shallowest, and that between the outermost nodes the deepest.
const ARC_PX_MIN = 18;
const ARC_PX_MAX = 42;
export const NETWORK_PX = NODE_Y + BOX_PX / 2 + ARC_PX_MAX + 14;

export const isTroubled = ({ state }) => state === "cut" || state === "slow";

// Places each router above the nodes of its AZ if `isZonal`, and otherwise spreads the routers over all nodes.
function routerPositions({ nodes, routers }, nodeXs, columnPx, isZonal) {
  return routers.map((router) => {
    const inGroup = ({ az }) => !isZonal || az === router.az;
    const [columns, group] = [nodes.filter(inGroup), routers.filter(inGroup)];
    return [
      router.id,
      nodeXs.get(columns[0].id) + columnPx * ((columns.length * (group.indexOf(router) + 0.5)) / group.length - 0.5),
    ];
  });
}

// Returns the position and the direction of a quadratic Bézier curve at `t`, as transforms.
function along([start, control, end], t) {
  const [x, y] = [0, 1].map(
    (axis) => (1 - t) ** 2 * start[axis] + 2 * t * (1 - t) * control[axis] + t ** 2 * end[axis],
  );
  const [dx, dy] = [0, 1].map((axis) => (1 - t) * (control[axis] - start[axis]) + t * (end[axis] - control[axis]));
  return { at: `translate(${x} ${y})`, turn: `rotate(${(Math.atan2(dy, dx) * 180) / Math.PI})` };
}

// `curve` runs from `link.one` to `link.other`.
function drawLink(link, curve, symbolAt) {
  const line = svg("path", { class: "wire", d: `M${curve[0]}Q${curve[1]} ${curve[2]}` });
  if (!isTroubled(link)) return svg("g", { class: "link", "data-state": link.state }, line);
  const arrow = link.receivers[0] === link.one ? "M22 -6L10 0L22 6z" : "M10 -6L22 0L10 6z";
  const { at, turn } = along(curve, symbolAt);
  return svg(
    "g",
    { class: "link", "data-state": link.state },
    svg("title", {}, linkText(link)),
    line,
    link.receivers.length === 1 && svg("path", { class: "arrow", d: arrow, transform: `${at} ${turn}` }),
    svg("use", { href: `#${link.state}-symbol`, transform: at }),
  );
}

function drawProcess(id, x, y, state, title) {
  const width = CHARACTER_PX * id.length + 14;
  return svg(
    "g",
    { class: "process", "data-state": state, transform: `translate(${x} ${y})` },
    svg("title", {}, title),
    svg("rect", { x: -width / 2, y: -BOX_PX / 2, width, height: BOX_PX, rx: 4 }),
    svg("text", { y: 4 }, id),
  );
}

// `nodeXs` maps each node to the middle of its column.
export function drawNetwork(snapshot, links, nodeXs, columnPx) {
  const { nodes, routers } = snapshot;
  const isZonal = routers.every((router) => nodes.some(({ az }) => az === router.az));
  const xs = new Map([...nodeXs, ...routerPositions(snapshot, nodeXs, columnPx, isZonal)]);
  // Intact links are drawn first, so that they do not cover the others.
  const lines = [...links.filter(({ state }) => state === "up"), ...links.filter(isTroubled)].map((link) => {
    const [x1, x2] = [xs.get(link.one.id), xs.get(link.other.id)];
    const [top, bottom] = [NODE_Y - BOX_PX / 2, NODE_Y + BOX_PX / 2];
    // The links to routers cross each other in the middle, so their symbols are nearer to the node.
    if (!nodeXs.has(link.other.id))
      return drawLink(
        link,
        [
          [x1, top],
          [(x1 + x2) / 2, (NODE_Y + ROUTER_Y) / 2],
          [x2, ROUTER_Y + BOX_PX / 2],
        ],
        0.25,
      );
    const depth = ARC_PX_MIN + ((ARC_PX_MAX - ARC_PX_MIN) * ((x2 - x1) / columnPx - 1)) / Math.max(1, nodes.length - 2);
    return drawLink(
      link,
      [
        [x1, bottom],
        [(x1 + x2) / 2, bottom + 2 * depth],
        [x2, bottom],
      ],
      0.5,
    );
  });
  return [
    // Regional routers are in no AZ, so their row interrupts the AZs' bands.
    svg("rect", { class: "outside", y: ROUTER_Y - BOX_PX + 4, width: "100%", height: isZonal ? 0 : 2 * BOX_PX - 8 }),
    svg("text", { class: "row-label", y: ROUTER_Y + 4 }, "routers"),
    svg("text", { class: "row-label", y: NODE_Y + 4 }, "nodes"),
    ...lines,
    ...routers.map((router) =>
      drawProcess(
        router.id,
        xs.get(router.id),
        ROUTER_Y,
        router.responds ? "up" : "down",
        router.reason ? routerText(router) : `router ${router.id}`,
      ),
    ),
    ...nodes.map((node) =>
      drawProcess(node.id, xs.get(node.id), NODE_Y, node.retired ? "retired" : node.state, `node ${node.id}`),
    ),
  ];
}
