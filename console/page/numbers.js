// Shows the data of the map and the charts as tables, for exact values and for screen readers.

import { h, table } from "./dom.js";
import { count, milliseconds, plural } from "./format.js";
import { isReplicaBehind } from "./map.js";

const whole = new Intl.NumberFormat("en");
const number = (text) => h("td", { class: "number" }, text);

export function replicaTable(snapshot) {
  const headings = [
    { text: "Partition" },
    { text: "Term", number: true },
    ...snapshot.nodes.map((node) => ({ text: node.id, number: true })),
  ];
  return table(
    headings,
    snapshot.partitions.map((partition) => {
      const replicas = new Map(partition.replicas.map((replica) => [replica.node, replica]));
      return h(
        "tr",
        {},
        h("th", { scope: "row" }, partition.id === 0 ? "catalog" : `${partition.id}`),
        number(whole.format(partition.term)),
        snapshot.nodes.map((node) => replicaCell(replicas.get(node.id))),
      );
    }),
  );
}

function replicaCell(replica) {
  if (!replica) return number("");
  if (replica.role === "unknown") return h("td", { class: "number bad" }, "unreachable");
  const role = replica.role === "follower" ? "" : replica.role;
  const behind = isReplicaBehind(replica)
    ? `(${plural(replica.lag, "entry", "entries")} behind for ${milliseconds(replica.behind_ms)})`
    : "";
  return h(
    "td",
    { class: "number" },
    h("span", { class: role === "leader" ? "role-leader" : "role" }, role),
    " ",
    whole.format(replica.applied),
    behind && h("span", { class: "warn-text" }, ` ${behind}`),
  );
}

export function operationTable(traffic) {
  if (!traffic.operations.length) return h("p", { class: "more" }, "No requests in the last few seconds.");
  const throttled = traffic.throttled_per_s ? ["throttled/s"] : [];
  const headings = [
    { text: "Operation" },
    ...["req/s", "errors/s", ...throttled, "median", "p99"].map((text) => ({ text, number: true })),
  ];
  return table(
    headings,
    traffic.operations.map((one) =>
      h(
        "tr",
        {},
        h("th", { scope: "row" }, one.name),
        number(count(one.per_s)),
        h("td", { class: one.errors_per_s ? "number bad" : "number" }, count(one.errors_per_s)),
        throttled.map(() =>
          h("td", { class: one.throttled_per_s ? "number warn-text" : "number" }, count(one.throttled_per_s)),
        ),
        number(milliseconds(one.p50_ms)),
        number(milliseconds(one.p99_ms)),
      ),
    ),
  );
}
