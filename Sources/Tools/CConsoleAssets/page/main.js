// The session, and the choice of a view by the URL's fragment.

import * as api from "./api.js";
import { showBackups } from "./backups.js";
import { showCapacity } from "./capacity.js";
import { showCluster, showFrame } from "./cluster.js";
import { byId } from "./dom.js";
import { closeExplorer, showBases, showExplorer } from "./explorer.js";
import { showKeyspaces } from "./keyspaces.js";
import { showLogin } from "./login.js";
import { Monitor } from "./monitor.js";
import { showShards } from "./shards.js";
import { showTraffic } from "./traffic.js";

/** By the id of their element: the link that leads to each, its title, and what draws it. */
const VIEWS = {
  cluster: { nav: "cluster", title: "Cluster", parts: [showCluster, showTraffic] },
  keyspaces: { nav: "keyspaces", title: "Keyspaces", parts: [showKeyspaces] },
  keyspace: { nav: "keyspaces", title: "Keyspace", parts: [showShards] },
  capacity: { nav: "capacity", title: "Capacity", parts: [showCapacity] },
  backups: { nav: "backups", title: "Backups", parts: [showBackups] },
  fhir: { nav: "fhir", title: "FHIR explorer", parts: [showBases] },
  login: { title: "Sign in" },
};

/** null while nobody is signed in. */
let monitor = null;

function show(view) {
  for (const id of Object.keys(VIEWS)) byId(id).hidden = id !== view;
  byId("nav").hidden = view === "login";
  byId("sign-out").hidden = !api.hasToken();
  for (const link of byId("nav").children) link.ariaCurrent = link.id === `nav-${VIEWS[view].nav}` ? "page" : null;
  // Never a patient's name: browsers keep titles in their history.
  document.title = `${VIEWS[view].title} · Spine console`;
}

function place(fragment) {
  const [, base, target = ""] = /^#\/(fhir(?:-[a-z0-9-]+)?)(?:\/(.*))?$/.exec(fragment) ?? [];
  if (base) return { view: "fhir", base, target };
  const [, view = "cluster", keyspace, page = 1] = /^#\/(keyspaces|capacity|backups)(?:\/([^?]+))?(?:\?page=(\d+))?$/.exec(fragment) ?? [];
  return view === "keyspaces" && keyspace ? { view: "keyspace", keyspace, page: Number(page) } : { view, page: Number(page) };
}

function route(movesFocus) {
  if (!monitor) return;
  const { view, base, target } = (monitor.place = place(location.hash));
  show(view);
  render(monitor);
  // The links to a list's pages, and the explorer's form and results, keep the focus.
  if (movesFocus && !byId(view).contains(document.activeElement)) byId(view).querySelector("h1").focus();
  if (base) showExplorer(base, target, movesFocus);
}

function render(state) {
  showFrame(state);
  for (const part of VIEWS[state.place.view].parts) part(state);
}

function start(movesFocus) {
  monitor = new Monitor(render);
  route(movesFocus);
}

/** Leaves no data in the page. */
function signOut(message) {
  monitor?.stop();
  monitor = null;
  api.forgetToken();
  closeExplorer();
  for (const element of document.querySelectorAll("[data-filled]")) element.replaceChildren();
  byId("filter").value = "";
  show("login");
  showLogin(message, () => start(true));
}

api.session.addEventListener("unauthenticated", () => monitor && signOut(api.hasToken() ? "Your session has ended. Sign in again." : ""));
byId("sign-out").addEventListener("click", () => signOut(""));
byId("skip").addEventListener("click", (event) => {
  event.preventDefault();
  byId("main").focus();
});
byId("filter").addEventListener("input", () => {
  history.replaceState(null, "", "#/keyspaces");
  route(false);
});
addEventListener("hashchange", () => route(true));

// If the member cannot say, the first request for data will.
if (!api.hasToken() && (await api.needsLogin().catch(() => false))) signOut("");
else start(false);
