// Draws the AZs, nodes, network, partitions and leaders, and animates changes of leader.
// Invariant: elements are kept while the cluster has the same shape, so that focus and animations are preserved.

import { button, h, replaceIfChanged, setText, svg } from "./dom.js";
import { duration, listed, milliseconds, partitionName, plural, when } from "./format.js";
import { drawNetwork, isTroubled, NETWORK_PX } from "./network.js";
import { linksOf, linkText, nodeMarks, routerText, zoneState } from "./troubles.js";

const ROW_PX = 30;
const ROW_PX_DENSE = 22;
const ROWS_DENSE = 12;
// In a narrower column, a replica's label is above it, because it would not fit beside it.
const COLUMN_PX_WIDE = 190;

// The names and the problems of the routers in `az`, which is empty for regional routers.
function routerTexts(all, az) {
  const routers = all.filter((router) => router.az === az);
  const trouble = routers.filter((router) => router.reason).map(routerText);
  return {
    names: routers.length ? `router ${listed(routers.map((router) => router.id))}` : "",
    trouble: trouble.join("; "),
  };
}

export class ClusterMap {
  constructor(root, faults) {
    this.root = root;
    this.faults = faults;
    this.shape = "";
    this.canBreak = false;
    new ResizeObserver(() => this.snapshot && this.layOut()).observe(root);
  }

  update(snapshot) {
    this.snapshot = snapshot;
    this.links = linksOf(snapshot);
    this.canBreak ||= snapshot.fault_injection;
    const shape = JSON.stringify([
      snapshot.nodes.map((node) => [node.id, node.az]),
      snapshot.partitions.map((one) => one.id),
      this.canBreak,
    ]);
    if (shape !== this.shape) this.build(shape);
    for (const node of snapshot.nodes) this.updateNode(node);
    for (const [az, zone] of this.zones) this.updateZone(az, zone);
    const regional = routerTexts(snapshot.routers, "");
    setText(this.regional.names, regional.names && `Regional ${regional.names}, outside every AZ`);
    setText(this.regional.trouble, regional.trouble);
    this.layOut();
  }

  build(shape) {
    this.shape = shape;
    const { nodes, partitions } = this.snapshot;
    this.nodes = new Map(nodes.map((node) => [node.id, this.buildNode(node)]));
    this.zones = new Map();
    for (const az of new Set(nodes.map((node) => node.az))) {
      this.zones.set(
        az,
        this.buildZone(
          az,
          nodes.filter((node) => node.az === az),
        ),
      );
    }
    this.replicas = new Map();
    this.bands = new Map([...this.zones.keys()].map((az) => [az, svg("rect", { class: "band", rx: 6, y: -8 })]));
    this.rows = new Map(partitions.map((one) => [one.id, this.buildRow(one)]));
    this.network = svg("g", { class: "network", role: "img" });
    this.drawing = svg(
      "svg",
      { role: "group" },
      [...this.bands.values()],
      this.network,
      [...this.rows.values()].map((row) => row.group),
    );
    const grid = h(
      "div",
      { class: "zones" },
      h("span"),
      [...this.zones.values()].map((zone) => zone.card),
    );
    grid.style.setProperty("--nodes", nodes.length);
    this.grid = h("div", { class: "map-inner" }, grid, this.drawing);
    this.grid.style.setProperty("--nodes", nodes.length);
    this.regional = { names: h("span", { class: "more" }), trouble: h("span", { class: "more bad" }) };
    this.root.replaceChildren(h("p", { class: "regional" }, this.regional.names, this.regional.trouble), this.grid);
  }

  buildNode(node) {
    const state = h("span", { class: "state" });
    const more = h("p", { class: "more" });
    const buttons = this.canBreak && this.faults.buttons("node", node.id);
    const restart = button("Restart", () => this.faults.press({ action: "restart", target: node.id }), {
      class: "primary",
      "aria-label": `Restart ${node.id}`,
    });
    const membership = h("span", { class: "membership" });
    const marks = h("p", { class: "marks" });
    const card = h("div", { class: "node" }, h("h4", {}, node.id), state, membership, restart, buttons, more, marks);
    return { card, state, membership, marks, more, buttons, restart };
  }

  buildZone(az, nodes) {
    const state = h("span", { class: "state" });
    const trouble = h("p", { class: "more bad" });
    const buttons = this.canBreak && this.faults.buttons("zone", az);
    const card = h(
      "section",
      { class: "zone", "aria-label": az },
      h("div", { class: "zone-head" }, h("h3", {}, az), state, buttons),
      trouble,
      h(
        "div",
        { class: "zone-nodes" },
        nodes.map((node) => this.nodes.get(node.id).card),
      ),
    );
    card.style.gridColumn = `span ${nodes.length}`;
    return { card, state, trouble, nodes: nodes.map((node) => node.id) };
  }

  buildRow(partition) {
    const label = svg("text", { class: "row-label", x: 0 });
    const track = svg("g");
    const leader = svg("circle", { class: "leader moving", r: 8 });
    const cells = svg("g");
    return {
      label,
      track,
      leader,
      cells,
      group: svg(
        "a",
        { href: `#partition/${partition.id}`, "data-partition": partition.id },
        svg("title", {}, `Open ${partitionName(partition.id)}`),
        track,
        cells,
        leader,
        label,
      ),
    };
  }

  updateNode(node) {
    const { card, state, membership, marks, more, buttons, restart } = this.nodes.get(node.id);
    card.dataset.state = node.state;
    card.dataset.membership = node.membership;
    card.classList.toggle("retired", node.retired);
    setText(membership, node.membership === "active" ? "" : node.membership);
    setText(
      state,
      node.state === "up"
        ? `leads ${plural(this.snapshot.partitions.filter(({ id, leader }) => id && leader === node.id).length, "partition")}`
        : stateText(node),
    );
    const others = this.snapshot.nodes
      .filter((one) => one.id !== node.id && one.state === "up" && !one.retired)
      .map((one) => one.id);
    const unreachable = others.filter((id) => !node.peers.includes(id));
    const outage = this.snapshot.history.outages[node.id];
    let text =
      outage &&
      `${stateText(node)} since ${when(outage.since_ms)}${outage.may_be_older ? " or earlier" : ""}: ${node.reason}`;
    if (node.state === "up")
      text = unreachable.length ? `cannot reach ${listed(unreachable)}` : `up for ${duration(node.uptime_s)}`;
    more.classList.toggle("bad", !node.retired && (node.state !== "up" || unreachable.length > 0));
    setText(more, text);
    replaceIfChanged(
      marks,
      nodeMarks(node, this.snapshot.active_faults).map((mark) => h("span", {}, mark)),
    );
    restart.hidden = !this.canBreak || node.state !== "down" || Boolean(node.restart_obstacle);
    for (const control of buttons ? buttons.children : []) control.disabled = node.state !== "up";
  }

  updateZone(az, zone) {
    const state = zoneState(az, this.links);
    const { names, trouble } = routerTexts(this.snapshot.routers, az);
    zone.card.dataset.state = this.bands.get(az).dataset.state = state;
    setText(zone.state, { cut: "cut off", slow: "slow network", up: names }[state]);
    setText(zone.trouble, trouble);
  }

  // Positions the rows and columns for the current width.
  layOut() {
    const { nodes, partitions } = this.snapshot;
    const width = this.grid.clientWidth;
    const labelPx = parseFloat(getComputedStyle(this.grid).getPropertyValue("--label-px"));
    const columnPx = (width - labelPx) / nodes.length;
    const isNarrow = this.drawing.classList.toggle("narrow", columnPx < COLUMN_PX_WIDE);
    const rowPx = partitions.length > ROWS_DENSE && !isNarrow ? ROW_PX_DENSE : ROW_PX;
    const height = NETWORK_PX + rowPx * partitions.length + 8;
    this.drawing.setAttribute("viewBox", `0 0 ${width} ${height}`);
    this.drawing.setAttribute("height", String(height));
    const at = new Map(nodes.map((node, index) => [node.id, labelPx + columnPx * (index + 0.5)]));
    let column = 0;
    for (const [az, zone] of this.zones) {
      const band = this.bands.get(az);
      band.setAttribute("x", String(labelPx + columnPx * column + 3));
      band.setAttribute("width", String(Math.max(0, columnPx * zone.nodes.length - 6)));
      band.setAttribute("height", String(height + 8));
      column += zone.nodes.length;
    }
    replaceIfChanged(this.network, drawNetwork(this.snapshot, this.links, at, columnPx));
    this.network.setAttribute(
      "aria-label",
      `Network: ${this.links.filter(isTroubled).map(linkText).join("; ") || "no link is cut or slow"}`,
    );
    const seen = new Set();
    for (const [index, partition] of partitions.entries())
      this.drawRow(partition, NETWORK_PX + 4 + rowPx * (index + 0.5), at, seen);
    for (const [key, cell] of this.replicas) {
      if (seen.has(key)) continue;
      cell.group.remove();
      this.replicas.delete(key);
    }
    this.drawing.setAttribute("aria-label", describe(this.snapshot));
  }

  drawRow(partition, y, at, seen) {
    const row = this.rows.get(partition.id);
    replaceIfChanged(row.track, this.tracks(partition, y, at));
    row.label.setAttribute("y", y + 4);
    row.label.classList.toggle("bad", !partition.leader);
    setText(row.label, partition.id === 0 ? "catalog" : `p${partition.id}`);
    const x = at.get(partition.leader);
    row.leader.classList.toggle("absent", x === undefined);
    row.leader.dataset.node = partition.leader;
    // Without a leader, the hidden marker stays in place, so that it moves from there to the next leader.
    if (x !== undefined) row.leader.style.transform = `translate(${x}px, ${y}px)`;
    for (const replica of partition.replicas) {
      if (!at.has(replica.node)) continue;
      const key = `${partition.id}/${replica.node}`;
      seen.add(key);
      const move = this.snapshot.moves.find(
        (one) => one.partition === partition.id && one.destination === replica.node,
      );
      this.drawReplica(this.replicas.get(key) ?? this.addReplica(key, row), replica, move, at.get(replica.node), y);
    }
  }

  // Returns a line from the leader to each other replica. Without a leader, the lines start at the first replica.
  tracks({ leader, replicas }, y, at) {
    const members = replicas.map(({ node }) => node).filter((node) => at.has(node));
    const hub = at.has(leader) ? leader : members[0];
    const links = this.links.filter(
      ({ one, other }) => [one.id, other.id].includes(hub) && members.includes(one.id) && members.includes(other.id),
    );
    return links.map(({ one, other, state }) => {
      const [x1, x2] = [at.get(one.id), at.get(other.id)];
      // A line curves around a replica that it passes, if the lines would otherwise hide each other's state.
      const isCurved = links.some(isTroubled) && members.some((node) => x1 < at.get(node) && at.get(node) < x2);
      return svg("path", {
        class: "track",
        "data-state": state,
        d: `M${x1} ${y}Q${(x1 + x2) / 2} ${isCurved ? y + 24 : y} ${x2} ${y}`,
      });
    });
  }

  addReplica(key, row) {
    const circle = svg("circle", { class: "replica", r: 6 });
    const cross = svg("path", { class: "lost", d: "M-5 -5L5 5M5 -5L-5 5" });
    const text = svg("text", { class: "lag", x: 9, y: -5 });
    const cell = { circle, cross, text, group: svg("g", {}, circle, cross, text) };
    row.cells.append(cell.group);
    this.replicas.set(key, cell);
    return cell;
  }

  // `move` is the replica move whose destination is this node, if there is one.
  drawReplica(cell, replica, move, x, y) {
    cell.group.setAttribute("transform", `translate(${x} ${y})`);
    // A node that is up may not have opened an arriving replica yet.
    const isArriving = move && this.nodes.get(replica.node).card.dataset.state === "up";
    const isLost = replica.role === "unknown" && !isArriving;
    const isBehind = !move && isReplicaBehind(replica);
    cell.circle.style.display = isLost ? "none" : "";
    cell.cross.style.display = isLost ? "" : "none";
    cell.circle.classList.toggle("behind", isBehind);
    cell.circle.classList.toggle("arriving", Boolean(move));
    const unusual = !["leader", "follower", "unknown"].includes(replica.role) ? replica.role : "";
    const lag = isBehind && `${milliseconds(replica.behind_ms)} behind`;
    setText(cell.text, move ? `${move.percent} %` : lag || unusual);
  }
}

const stateText = (node) => (node.state === "silent" ? "not responding" : node.state);

// Every write causes a brief lag, so a replica counts as behind only if it also lagged at an earlier snapshot.
export const isReplicaBehind = (replica) => replica.lag > 0 && replica.behind_ms > 0;

function describe(snapshot) {
  const leaders = snapshot.nodes
    .filter((node) => node.leads)
    .map((node) => {
      const led = snapshot.partitions.filter((one) => one.leader === node.id).map((one) => partitionName(one.id));
      return `${node.id} leads ${listed(led)}`;
    });
  const without = snapshot.partitions.filter((one) => !one.leader).map((one) => partitionName(one.id));
  return [...leaders, without.length ? `no leader for ${listed(without)}` : ""].filter(Boolean).join("; ");
}
