// Derives what is wrong from a snapshot: the header's sentences, and the links and nodes that the map marks. Pure.

import { listed, plural } from "./format.js";

const SENTENCES_MAX = 4;
const NAMES_MAX = 6;
const LINK_STATES = { cut: "cut", delay: "slow", loss: "slow", bandwidth: "slow" };
const STOPS_PROCESS = ["down", "silent", "pause", "stall"];
const NODE_MARKS = {
  "slow-disk": "slow disk",
  "hang-reads": "disk hangs",
  "fail-sync": "failing disk",
  "full-disk": "full disk",
  clock: "skewed clock",
};

// The same words as in `trizone status` and `trizone fault list`.
export const timeLeft = ({ kind, ms_left: msLeft }) =>
  kind === "silent" ? "" : msLeft === null ? " (until healed)" : ` (${Math.ceil(msLeft / 1000)} s left)`;
export const faultText = (fault) => fault.text + timeLeft(fault);

export function routerText({ id, responds, reason }) {
  if (responds) return `${id} ${reason}`;
  return `${id} is ${reason === "timed out" ? "not responding" : "down"}: ${reason}`;
}

export const stopsProcess = (fault, id) => STOPS_PROCESS.includes(fault.kind) && fault.processes.includes(id);

// Names the trouble with a node's disk or clock, whether it is injected or the node reports it.
export function nodeMarks(node, faults) {
  const kinds = faults.filter(({ processes }) => processes.includes(node.id)).map(({ kind }) => kind);
  const reported = { hung: "disk hangs", slow: "slow disk", full: "full disk" }[node.disk];
  return [...new Set([...kinds.map((kind) => NODE_MARKS[kind]), reported])].filter(Boolean);
}

const isRunning = (process) => process.responds ?? (process.state === "up" && !process.retired);

// Returns every link: one between each two nodes, and one between each node (`one`) and each router (`other`).
// `state` is "up", "cut", "slow", or "unknown" if an end is not running. `receivers` are the ends whose incoming traffic
// is affected. An injected fault takes precedence over the nodes' reports, which cannot tell the direction.
export function linksOf({ nodes, routers, active_faults: faults }) {
  const injected = new Set(faults.flatMap(({ kind, links }) => links.map((link) => `${LINK_STATES[kind]} ${link}`)));
  const linkOf = (one, other) => {
    const directions = [
      [one, other],
      [other, one],
    ];
    for (const state of ["cut", "slow"]) {
      const receivers = directions
        .filter(([from, to]) => injected.has(`${state} ${from.id},${to.id}`))
        .map(([, to]) => to);
      if (receivers.length) return { one, other, state, receivers, isInjected: true };
    }
    /** @type {string[]} */
    const reports = directions.filter(([from]) => from.peers).map(([from, to]) => reportedState(from, to.id));
    const state =
      isRunning(one) && isRunning(other) ? (["cut", "slow"].find((bad) => reports.includes(bad)) ?? "up") : "unknown";
    return { one, other, state, receivers: [one, other], isInjected: false };
  };
  return nodes.flatMap((node, index) => [...nodes.slice(index + 1), ...routers].map((other) => linkOf(node, other)));
}

function reportedState(node, id) {
  if (!node.peers.includes(id) && !node.routers.includes(id)) return "cut";
  return node.slow_links.includes(id) ? "slow" : "up";
}

export function linkText({ one, other, state, receivers, isInjected }) {
  // A router also gives up a connection that is too slow.
  if (state === "cut" && !isInjected) return `${one.id} and ${other.id} have no direct connection`;
  if (receivers.length === 2) return `the link between ${one.id} and ${other.id} is ${state}`;
  return `the link from ${(receivers[0] === one ? other : one).id} to ${receivers[0].id} is ${state}`;
}

// Returns "cut" or "slow" if every link between the AZ and the outside is so in both directions, or else "up".
export function zoneState(az, links) {
  const crossing = links.filter(
    ({ one, other, state }) => (one.az === az) !== (other.az === az) && state !== "unknown",
  );
  const hasPeer = crossing.some(({ other }) => other.peers);
  return (
    ["cut", "slow"].find(
      (bad) => hasPeer && crossing.every(({ state, receivers }) => state === bad && receivers.length === 2),
    ) ?? "up"
  );
}

function leaderlessText(partitions) {
  const ids = partitions.filter(({ leader }) => !leader).map(({ id }) => id);
  const numbers = ids.filter(Boolean);
  const named =
    numbers.length > NAMES_MAX
      ? plural(numbers.length, "partition")
      : `partition${numbers.length > 1 ? "s" : ""} ${numbers.join(", ")}`;
  return (
    ids.length > 0 &&
    `no leader for ${listed([ids.includes(0) && "the catalog", numbers.length && named].filter(Boolean))}`
  );
}

// Describes the cut links that no injected fault explains. Those around a whole AZ share one sentence.
function reportedCuts(snapshot) {
  const links = linksOf(snapshot);
  const cutZone = ({ one, other }) => [one.az, other.az].find((az) => az && zoneState(az, links) === "cut");
  const cuts = links.filter(({ state, isInjected }) => state === "cut" && !isInjected);
  return new Set(cuts.map((link) => (cutZone(link) ? `${cutZone(link)} is cut off` : linkText(link))));
}

// Returns the header's sentences, worst first. The header lists the snapshot's `problems` after them.
export function headline(snapshot) {
  const { routers, partitions, active_faults: faults } = snapshot;
  const sentences = [
    leaderlessText(partitions),
    ...faults.map(faultText),
    ...reportedCuts(snapshot),
    ...routers
      .filter((router) => router.reason && !faults.some((fault) => stopsProcess(fault, router.id)))
      .map(routerText),
  ].filter(Boolean);
  const more = sentences.length - SENTENCES_MAX;
  return more > 1 ? [...sentences.slice(0, SENTENCES_MAX), `and ${more} more`] : sentences;
}

// Describes the failures in a response of POST /api/faults, which maps each name to its error or to "".
export function failuresText(opening, errors) {
  const failed = Object.entries(errors)
    .filter(([, why]) => why)
    .map(([name, why]) => `${name}: ${why}`);
  return failed.length ? `${opening} ${failed.join("; ")}` : "";
}
