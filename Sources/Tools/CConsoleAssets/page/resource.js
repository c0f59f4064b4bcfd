// One resource: a version or the differences between two, beside its history.

import { getResource } from "./api.js";
import { differences } from "./diff.js";
import { badge, h, muted, name, notice, table, update } from "./dom.js";
import { count, plural, time } from "./format.js";
import { get, list, stringify, write } from "./json.js";
import { placeOf } from "./places.js";
import { summary } from "./summary.js";

const HISTORY_PAGE = 20;
/** A larger resource is shown as plain text, because an element for each token would make the page slow. */
const TOKENS_MAX = 50_000;
const CHANGES_MAX = 2000;
const LOCAL_REFERENCE = /^[A-Z][A-Za-z]+\/[A-Za-z0-9.-]{1,64}(\/_history\/\d+)?$/;

/** The versions of a resource, newest first, as far as they have been loaded. */
class History {
  versions = [];
  /** The query of the next page; undefined after the last. */
  next = `_elements=id&_count=${HISTORY_PAGE}`;

  constructor(base, path) {
    this.base = base;
    this.path = path;
  }

  async loadPage() {
    const bundle = await getResource(`${this.base}/${this.path}/_history?${this.next}`);
    this.versions.push(...list(bundle, "entry").map((entry) => ({
      id: /\d+/.exec(get(entry, "response", "etag"))[0],
      written: get(entry, "response", "lastModified"),
      change: { 201: "Created", 204: "Deleted" }[parseInt(get(entry, "response", "status"))] ?? "Updated",
    })));
    this.next = get(list(bundle, "link").find((link) => get(link, "relation") === "next"), "url")?.replace(/^[^?]*\?/, "");
  }

  /** The content of a version; null for a deletion. */
  async read(id) {
    while (this.next && Number(this.versions.at(-1)?.id ?? Infinity) > Number(id) && this.versions.length < 10 * HISTORY_PAGE) {
      await this.loadPage();
    }
    if (this.versions.find((version) => version.id === id)?.change === "Deleted") return null;
    return getResource(`${this.base}/${this.path}/_history/${encodeURIComponent(id)}`).catch((error) => {
      if (error.status === 410 && /was deleted|counts as a deletion/.test(error.message)) return null;
      throw error;
    });
  }
}

export async function resourceView(base, type, id, version, query) {
  const history = new History(base, `${type}/${id}`);
  await history.loadPage();
  const isComparison = query.has("from") && query.has("to");
  const shown = isComparison ? query.get("to") : version ?? history.versions[0].id;
  const resource = await history.read(shown);
  const content = isComparison ? comparison(query.get("from"), await history.read(query.get("from")), shown, resource)
    : versionContent(history, shown, resource);
  return [
    h("div", { class: "heading" }, h("h2", { tabindex: -1 }, history.path), resource && muted(name(summary(resource)))),
    h("div", { class: "columns record" },
      h("section", { id: "content", class: "panel" }, content), historyPanel(history, isComparison ? query.get("from") : null, shown)),
  ];
}

function versionContent(history, id, resource) {
  const isLatest = id === history.versions[0].id;
  return [
    h("h3", {}, `Version ${id} `, isLatest ? badge("info", "Latest") : badge("warn", "Not the latest")),
    resource ? source(history.base, resource) : notice("warn", "Deleted", "This version is a deletion. Any earlier versions are in the history."),
  ];
}

/** The resource as JSON text. Its narrative is a string like any other. */
function source(base, resource) {
  const pieces = [];
  write(resource, (...piece) => pieces.push(piece));
  if (pieces.length > TOKENS_MAX) return h("pre", {}, pieces.map(([text]) => text).join(""));
  return h("pre", {}, pieces.map(([text, kind, member, value]) => {
    if (member === "reference" && LOCAL_REFERENCE.test(value)) return h("a", { href: placeOf(base, value) }, text);
    return kind === "name" || kind === "literal" ? h("span", { class: kind }, text) : text;
  }));
}

function comparison(from, before, to, after) {
  // These two differ between any two versions.
  for (const resource of [before, after]) {
    const meta = get(resource, "meta");
    for (const element of ["versionId", "lastUpdated"]) meta?.delete(element);
    if (meta?.size === 0) resource.delete("meta");
  }
  const changes = [...differences(before ?? new Map(), after ?? new Map())];
  const side = (tag, value) => value !== undefined && h(tag, {}, h("pre", {}, stringify(value)));
  return [
    h("h3", {}, `${plural(changes.length, "difference")} from version ${from} to version ${to}`),
    [[from, before], [to, after]].map(([id, resource]) => !resource && notice("warn", `Version ${id} is a deletion`)),
    changes.length > CHANGES_MAX && notice("warn", `Only the first ${count(CHANGES_MAX)} are shown`),
    changes.length === 0 ? muted("The two versions have the same content.")
      : table("Differences", ["Element", "Change", `Version ${from}`, `Version ${to}`], changes.slice(0, CHANGES_MAX).map((change) => [
        h("code", {}, change.path), change.before === undefined ? "Added" : change.after === undefined ? "Removed" : "Changed",
        side("del", change.before), side("ins", change.after)]), "changes wide"),
  ];
}

/** `from` is null unless versions are being compared. */
function historyPanel(history, from, shown) {
  const base = placeOf(history.base, history.path);
  const [rows, problem] = [h("div"), h("div", { role: "alert" })];
  const older = h("button", { type: "button" }, "Load older versions");
  const selects = { from: h("select", { id: "from" }), to: h("select", { id: "to" }) };
  const form = h("form", { class: "compare", "aria-label": "Compare versions" },
    [["from", "From version"], ["to", "To version"]].map(([id, label]) => h("div", {}, h("label", { for: id }, label), selects[id])),
    h("button", {}, "Compare"));

  function fill(chosen) {
    const { versions } = history;
    update(rows, table("Versions", ["Version", "Written (UTC)", "Change"], versions.map((version, index) => [
      h("a", { href: `${base}/_history/${version.id}`, "aria-label": `Version ${version.id}`, "aria-current": !from && version.id === shown && "true" }, version.id),
      time(version.written),
      versions[index + 1] ? h("a", { href: `${base}?from=${versions[index + 1].id}&to=${version.id}`,
        "aria-label": `${version.change}: differences in version ${version.id}` }, version.change) : version.change])));
    const ids = new Set([...versions.map((version) => version.id), ...Object.values(chosen)]);
    for (const [side, select] of Object.entries(selects)) {
      select.replaceChildren(...[...ids].map((id) => h("option", {}, id)));
      select.value = chosen[side];
    }
    form.hidden = ids.size < 2;
    older.hidden = !history.next;
  }

  let isLoading = false;
  older.addEventListener("click", async () => {
    if (isLoading) return;
    isLoading = true;
    const loaded = history.versions.length;
    try {
      await history.loadPage();
      fill({ from: selects.from.value, to: selects.to.value });
      update(problem);
      rows.querySelectorAll("tbody tr")[loaded]?.querySelector("a").focus();
    } catch (error) {
      update(problem, notice("bad", "Not loaded", error.message));
    }
    isLoading = false;
  });
  form.addEventListener("submit", (event) => {
    event.preventDefault();
    location.hash = `${base}?from=${selects.from.value}&to=${selects.to.value}`;
  });
  fill({ from: from ?? history.versions.find((version) => Number(version.id) < Number(shown))?.id ?? shown, to: shown });
  return h("section", { id: "history", class: "panel" }, h("h3", {}, "History"), form, rows, older, problem);
}
