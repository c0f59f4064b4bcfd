// The FHIR explorer: its search form, and the choice of a view for the part of the URL after "#/BASE/" (places.js).
//
//   Type?parameters             a page of a search
//   Type/id                     the latest version, with the history
//   Type/id/_history/version    one version
//   Type/id?from=A&to=B         the differences between two versions

import { getText } from "./api.js";
import { byId, h, muted, notice, update } from "./dom.js";
import { forgetPlaces, placeOf, resolve } from "./places.js";
import { resourceView } from "./resource.js";
import { readableQuery, searchTarget, searchView } from "./search.js";

const TARGET = /^([A-Za-z]+)(?:\/(?!\.\.?(?:$|[/?]))([A-Za-z0-9.-]{1,64})(?:\/_history\/(\d+))?)?(?:\?(.*))?$/;
const TITLES = {
  0: "The member did not respond", 400: "The request is not valid", 403: "Permission denied", 404: "Not found",
  410: "No longer available", 429: "Too many requests", 503: "The member cannot serve this now",
};

/** Counts navigations, so that a late response does not replace a newer view. */
let navigation = 0;
/** A promise of the search parameters' names by resource type, once the form has been used. */
let capabilities = null;
/** The base in the URL. */
let base = "fhir";

/** Offers the cluster's bases, and the one in the URL even if it does not exist. */
export function showBases({ cluster, place }) {
  const bases = cluster.data?.bases ?? [];
  const label = ({ name, partitions, mayRead }) => name + (mayRead === false ? " (no permission)" : partitions ? ` (${partitions} partitions)` : "");
  const all = bases.some(({ name }) => name === place.base) ? bases : [{ name: place.base }, ...bases];
  update(byId("base"), all.map((offered) => h("option", { value: offered.name }, label(offered))));
  if (byId("base").value !== place.base) byId("base").value = place.base;
}

export async function showExplorer(wanted, place, movesFocus) {
  const target = resolve(place);
  if (wanted !== base) forgetCapabilities();
  base = wanted;
  const own = ++navigation;
  const result = byId("result");
  if (target === null) return result.replaceChildren(muted("This address has expired, because the page was reloaded or you signed out. Search again."));
  if (target === "") return result.replaceChildren(muted("Search for resources, or enter _id=… to open one. Leave the parameters empty to list a type."));
  const [, type, id, version, query = ""] = TARGET.exec(target) ?? [];
  if (type && !id) [byId("type").value, byId("query").value] = [type, readableQuery(query)];
  result.replaceChildren(muted("Loading…"));
  let view;
  try {
    if (!type) throw Object.assign(new Error("The address names no resource type or resource"), { status: 404 });
    view = await (id ? resourceView(base, type, id, version, new URLSearchParams(query)) : searchView(base, type, query));
  } catch (error) {
    view = [h("h2", { tabindex: -1 }, TITLES[error.status] ?? "The request failed"),
      h("div", { role: "alert" }, notice("bad", error.status ? `HTTP ${error.status}` : "Error", error.message))];
  }
  if (own !== navigation) return;
  result.replaceChildren(h("div", {}, view));
  // Not while the user is typing the next search.
  if (movesFocus && !byId("search").contains(document.activeElement)) result.querySelector("h2").focus();
}

function forgetCapabilities() {
  capabilities = null;
  byId("parameters").hidden = true;
}

export function closeExplorer() {
  navigation++;
  forgetPlaces();
  forgetCapabilities();
  byId("result").replaceChildren();
  byId("search").reset();
}

/** Offers the resource types, and lists the parameters of the chosen one. A search works without them. */
async function suggest() {
  capabilities ??= getText(`${base}/metadata`).then((text) => {
    const types = new Map(JSON.parse(text).rest[0].resource.map((resource) =>
      [resource.type, (resource.searchParam ?? []).map((parameter) => parameter.name).sort()]));
    byId("types").replaceChildren(...[...types.keys()].map((type) => h("option", { value: type })));
    return types;
  }).catch(() => (capabilities = null));
  const asked = base;
  const types = await capabilities;
  if (asked !== base) return;
  const type = byId("type").value.trim();
  const details = byId("parameters");
  details.hidden = !types?.has(type);
  details.querySelector("summary").textContent = `Search parameters of ${type}`;
  details.querySelector("p").textContent = types?.get(type)?.join(", ") ?? "";
}

byId("search").addEventListener("focusin", suggest);
byId("type").addEventListener("change", suggest);
byId("base").addEventListener("change", () => (location.hash = `#/${byId("base").value}`));
byId("search").addEventListener("submit", (event) => {
  event.preventDefault();
  const target = searchTarget(byId("type").value, byId("query").value);
  if (location.hash === placeOf(base, target)) showExplorer(base, target, false);
  else location.hash = placeOf(base, target);
});
