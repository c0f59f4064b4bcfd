// The session, and the choice of a view by the URL's fragment.

import * as api from "./api.js";
import { showBackups } from "./backups.js";
import { showCluster } from "./cluster.js";
import { byId } from "./dom.js";
import { closeExplorer, showExplorer } from "./explorer.js";
import { showLogin } from "./login.js";
import { Monitor } from "./monitor.js";
import { showTraffic } from "./traffic.js";

/** null while nobody is signed in. */
let monitor = null;

function show(view) {
  for (const id of ["login", "cluster", "fhir"]) byId(id).hidden = id !== view;
  byId("nav").hidden = view === "login";
  byId("sign-out").hidden = !api.hasToken();
  for (const id of ["cluster", "fhir"]) byId(`nav-${id}`).ariaCurrent = id === view ? "page" : null;
  // Never a patient's name: browsers keep titles in their history.
  document.title = `${byId(view).querySelector("h1").textContent} · Spine console`;
}

function route(movesFocus) {
  if (!monitor) return;
  const target = /^#\/fhir(?:\/(.*))?$/.exec(location.hash);
  const view = target ? "fhir" : "cluster";
  show(view);
  if (movesFocus && (!target?.[1] || !byId(view).contains(document.activeElement))) byId(view).querySelector("h1").focus();
  if (target) showExplorer(target[1] ?? "", movesFocus);
}

function render(state) {
  showCluster(state);
  showTraffic(state);
  showBackups(state);
}

function start(movesFocus) {
  monitor = new Monitor(render);
  render(monitor);
  route(movesFocus);
}

/** Leaves no data in the page. */
function signOut(message) {
  monitor?.stop();
  monitor = null;
  api.forgetToken();
  closeExplorer();
  for (const id of ["session", "banner", "freshness", "overview", "zones", "traffic-scope", "traffic", "alarms", "keyspaces", "backups"]) {
    byId(id).replaceChildren();
  }
  show("login");
  showLogin(message, () => start(true));
}

api.session.addEventListener("unauthenticated", () => monitor && signOut(api.hasToken() ? "Your session has ended. Sign in again." : ""));
byId("sign-out").addEventListener("click", () => signOut(""));
byId("skip").addEventListener("click", (event) => {
  event.preventDefault();
  byId("main").focus();
});
addEventListener("hashchange", () => route(true));

// If the member cannot say, the first request for data will.
if (!api.hasToken() && (await api.needsLogin().catch(() => false))) signOut("");
else start(false);
