// The header of every view: the cluster's name and region, whatever needs attention, and then its summary.

import { byId, h, setText } from "./dom.js";
import { count } from "./format.js";
import { headline } from "./troubles.js";

const problemRow = ({ page, subject, detail, more }) =>
  h(
    "li",
    {},
    h("a", { href: `#${page}` }, subject),
    detail && h("span", { class: "detail" }, `: ${detail}`),
    more > 0 && ` (and ${count(more)} more)`,
  );

let shownProblems = "";

export function showHeader(snapshot) {
  const { cluster, region, problems } = snapshot;
  const sentences = headline(snapshot);
  const needsAttention = snapshot.needs_attention || sentences.length > 0;
  setText(byId("cluster-name"), cluster);
  setText(byId("region-name"), region);
  byId("region-name").hidden = !region;
  byId("dax-link").hidden = !snapshot.has_dax;
  document.title = `${needsAttention ? "(!) " : ""}${[region, cluster, "Trizone"].filter(Boolean).join(" · ")}`;
  byId("top").dataset.state = byId("summary").dataset.state = needsAttention ? "bad" : "up";
  setText(byId("headline"), sentences.join(" · "));
  // The summary is the same text that `trizone status` prints.
  setText(byId("summary"), `${snapshot.summary}, ${count(snapshot.traffic.per_s)} requests/s`);
  // Redraw the problems only when they change, so that a link keeps the focus.
  if (shownProblems === JSON.stringify(problems)) return;
  shownProblems = JSON.stringify(problems);
  byId("problems").replaceChildren(...problems.map(problemRow));
  byId("problems").hidden = !problems.length;
}
