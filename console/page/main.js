// The page's entry point. It switches views and themes, and passes each snapshot to the views.

import { watchCluster } from "./api.js";
import { BackupsView } from "./backups.js";
import { CapacityView } from "./capacity.js";
import { Charts } from "./charts.js";
import { TablesView } from "./data.js";
import { DaxView } from "./dax.js";
import { byId } from "./dom.js";
import { EncryptionView } from "./encryption.js";
import { Events } from "./events.js";
import { Family } from "./family.js";
import { FaultControls } from "./faults.js";
import { showHeader } from "./header.js";
import { LoadControls } from "./load.js";
import { ClusterMap } from "./map.js";
import { Moves } from "./moves.js";
import { operationTable, replicaTable } from "./numbers.js";
import { PartitionView } from "./partition.js";
import { showRegions } from "./region_select.js";
import { RegionsView } from "./regions.js";
import { RequestsView } from "./requests.js";
import { checkSession, startSession } from "./session.js";
import { StreamsView } from "./streams.js";
import { TransactionsView } from "./transactions.js";

const events = new Events(byId("events"));
const faultControls = new FaultControls(events);
const map = new ClusterMap(byId("map"), faultControls);
const load = new LoadControls(events);
const moves = new Moves(byId("moves"), byId("advice"));
const family = new Family(byId("family"), byId("family-count"));
const charts = new Charts(byId("charts"));
const partition = new PartitionView(byId("view-partition"), faultControls, load);
const data = new TablesView(byId("view-data"));
const requests = new RequestsView(byId("view-requests"));
const capacity = new CapacityView(byId("view-capacity"));
const transactions = new TransactionsView(byId("view-transactions"));
const streams = new StreamsView(byId("view-streams"));
const backups = new BackupsView(byId("view-backups"));
const regions = new RegionsView(byId("view-regions"));
const encryption = new EncryptionView(byId("view-encryption"));
const dax = new DaxView(byId("view-dax"));
const VIEWS = [
  "cluster",
  "partition",
  "data",
  "requests",
  "capacity",
  "transactions",
  "streams",
  "backups",
  "regions",
  "encryption",
  "dax",
];

function showSnapshot(snapshot) {
  showHeader(snapshot);
  faultControls.update(snapshot);
  map.update(snapshot);
  load.update(snapshot);
  moves.update(snapshot);
  family.update(snapshot);
  charts.update(snapshot);
  events.update(snapshot);
  byId("operations").replaceChildren(operationTable(snapshot.traffic));
  byId("numbers").replaceChildren(replicaTable(snapshot));
  partition.update(snapshot);
  streams.update(snapshot);
  backups.poll();
  regions.poll();
  encryption.poll();
  dax.poll();
  for (const view of [data, capacity]) showRegions(view.region, snapshot.regions);
}

function showView() {
  if (!byId("signed-out").hidden) return;
  const [named, ...rest] = location.hash.slice(1).split("/");
  const view = VIEWS.includes(named) ? named : VIEWS[0];
  for (const one of VIEWS) byId(`view-${one}`).hidden = one !== view;
  for (const link of document.querySelector(".top nav").querySelectorAll("a")) {
    if (link.hash === `#${view === "partition" ? "cluster" : view}`) link.setAttribute("aria-current", "page");
    else link.removeAttribute("aria-current");
  }
  if (view === "partition") partition.open(...rest);
  if (view === "data") data.open(...rest.map(decodeURIComponent));
  if (view === "capacity") capacity.open(...rest.map(decodeURIComponent));
  requests.poll();
  transactions.poll();
  backups.poll();
  regions.poll();
  encryption.poll();
  dax.poll();
}

const THEMES = { system: "light dark", light: "light", dark: "dark" };

function showTheme(theme) {
  document.documentElement.style.colorScheme = THEMES[theme];
  byId("theme").textContent = `Theme: ${theme}`;
  byId("theme").dataset.theme = theme;
}

byId("theme").addEventListener("click", () => {
  const names = Object.keys(THEMES);
  const next = names[(names.indexOf(byId("theme").dataset.theme) + 1) % names.length];
  localStorage.setItem("theme", next);
  showTheme(next);
});
const chosen = localStorage.getItem("theme");
showTheme(chosen in THEMES ? chosen : "system");

// The skip link must not change the URL's hash, which selects the view.
document.querySelector(".skip").addEventListener("click", (event) => {
  event.preventDefault();
  byId("main").focus();
});

function start(state) {
  if (state === "signed in") watchCluster(showSnapshot, checkSession);
  if (state === "denied" && !location.hash) location.hash = "#data";
  addEventListener("hashchange", showView);
  showView();
}

startSession().then(start);
