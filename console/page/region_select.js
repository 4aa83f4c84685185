// The drop-down list of the regions that have tables. It is hidden while there is only one.

import { OWN_REGION } from "./api.js";
import { h } from "./dom.js";

export const regionSelect = (onchange) =>
  h("select", { "aria-label": "Region", hidden: true, onchange }, h("option", {}, OWN_REGION));

// Updates the list. The chosen region stays in it even after its last table is deleted.
export function showRegions(select, regions) {
  const chosen = select.value;
  const all = [...new Set([OWN_REGION, chosen, ...regions])].sort();
  if (all.join() === [...select.options].map((option) => option.value).join()) return;
  select.replaceChildren(...all.map((region) => h("option", { selected: region === chosen }, region)));
  select.hidden = all.length < 2;
}
