// A partition's page: its replicas and their logs side by side, and its Raft events. It polls once per snapshot.

import { failureText, raft } from "./api.js";
import { byId, h, options, replaceIfChanged, setText } from "./dom.js";
import { count, partitionName, plural, when } from "./format.js";

const TERM_COLOURS = 5;
const termClass = (term) => (term === null ? "term" : `term term-${term % TERM_COLOURS}`);

export class PartitionView {
  constructor(root, faults, load) {
    this.root = root;
    // The Cluster view's list of events is hidden, so this page shows the errors of its own buttons.
    const errors = { add: ({ kind, text }) => setText(byId("partition-refusal"), kind === "bad" ? text : "") };
    // Routers still reach the leader, so it appends writes that it cannot commit.
    byId("partition-isolate").onclick = () =>
      faults.press({ fault: "isolate", victim: this.partition.leader, only: "nodes" }, errors);
    byId("partition-heal").onclick = () => faults.press({ action: "heal-all" }, errors);
    byId("partition-load").onclick = () => load.toggle(errors);
    byId("partition-choice").onchange = () => (location.hash = `#partition/${byId("partition-choice").value}`);
  }

  open(id = "1") {
    this.id = id;
    byId("partition-report").hidden = true;
    if (this.snapshot) this.update(this.snapshot);
  }

  update(snapshot) {
    this.snapshot = snapshot;
    if (this.root.hidden) return;
    this.partition = snapshot.partitions.find(({ id }) => String(id) === this.id);
    const choice = byId("partition-choice");
    replaceIfChanged(
      choice,
      options(
        snapshot.partitions.map(({ id }) => id),
        partitionName,
      ),
    );
    if (choice.value !== this.id) choice.value = this.id;
    byId("partition-hint").hidden =
      !snapshot.fault_injection || snapshot.active_faults.length > 0 || !this.partition?.id;
    byId("partition-isolate").disabled = !this.partition?.leader;
    byId("partition-isolate").hidden = byId("partition-heal").hidden = !snapshot.fault_injection;
    setText(byId("partition-load"), byId("load").textContent);
    if (this.partition) this.pending ??= this.poll(this.id).finally(() => (this.pending = null));
    else
      setText(
        byId("partition-trouble"),
        `Partition ${this.id} does not exist in this cluster. Choose one from the list.`,
      );
  }

  async poll(id) {
    const report = await raft(Number(id)).catch((error) => ({ error }));
    if (id !== this.id) return;
    setText(byId("partition-trouble"), report.error ? failureText(report.error) : "");
    if (report.error) return;
    byId("partition-report").hidden = false;
    replaceIfChanged(byId("partition-replicas"), [
      h("th", { scope: "col" }, "Index"),
      ...report.replicas.map((replica) => replicaHead(replica, this.snapshot.nodes)),
    ]);
    replaceIfChanged(
      byId("partition-log"),
      report.log.map((row) => logRow(row, report.replicas)),
    );
    replaceIfChanged(byId("partition-incidents"), report.incidents.map(incident).reverse());
  }
}

const replicaHead = ({ node, problem, role, term, voted_for: vote }, nodes) =>
  h(
    "th",
    { scope: "col", "data-node": node, "data-role": role ?? "unknown" },
    h("p", {}, h("strong", {}, node), " ", h("span", { class: "more" }, nodes.find(({ id }) => id === node)?.az)),
    h("p", {}, problem ?? [h("b", {}, role), ` in term ${term}`]),
    !problem && h("p", { class: "more" }, vote ? `voted for ${vote}` : "has not voted"),
  );

function logRow({ first, last, cells }, replicas) {
  const entries = ({ term, state }) =>
    h(
      "div",
      { class: `entries ${state} ${termClass(term)}` },
      h("b", {}, term === null ? "compacted" : `term ${term}`),
      " ",
      h("span", { class: state === "committed" && "unseen" }, state),
    );
  return h(
    "tr",
    { class: last > first && "several" },
    h(
      "th",
      { scope: "row" },
      count(first),
      last > first && `–${count(last)}`,
      last > first && h("p", { class: "more" }, plural(last - first + 1, "entry", "entries")),
    ),
    replicas.map(({ node, commit_index: commit }) =>
      h(
        "td",
        { "data-node": node },
        cells[node] && entries(cells[node]),
        commit === last && h("p", { class: "commit" }, `commit index ${count(commit)}`),
      ),
    ),
  );
}

function incident(lines) {
  const won = lines.findLast(({ kind }) => kind === "elected");
  const cause =
    lines.findLast(({ kind, at_s: atS }) => ["leader_lost", "transfer"].includes(kind) && atS <= won?.at_s) ??
    (lines[0].kind === "stepped_down" && lines[0]);
  // The first leader of a partition that a split created needs no votes.
  const heading =
    won &&
    `${won.node} ${lines.some(({ kind }) => kind === "vote") ? "won the election for" : "leads"} term ${won.term}`;
  const time = (atMs) => h("time", {}, `${when(atMs)}.${String(atMs % 1000).padStart(3, "0")}`);
  return h(
    "li",
    { class: won && `won ${termClass(won.term)}` },
    won && h("header", {}, h("h3", {}, heading), cause && h("p", {}, `Cause: ${cause.text}`)),
    h(
      "ol",
      {},
      lines.map((line) =>
        h("li", { "data-kind": line.kind }, time(Math.floor(line.at_s * 1000)), " ", h("span", {}, line.text)),
      ),
    ),
  );
}
