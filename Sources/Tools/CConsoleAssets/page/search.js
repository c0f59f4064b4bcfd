// One page of a FHIR search.

import { getResource } from "./api.js";
import { badge, h, muted, name, notice, table } from "./dom.js";
import { plural, time } from "./format.js";
import { get, list } from "./json.js";
import { placeOf } from "./places.js";
import { summary } from "./summary.js";

function decoded(text) {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}

/** From the form's fields. Values may be typed as they are, such as +44 or a space, or percent-encoded. */
export function searchTarget(type, typed) {
  const encoded = (text) => encodeURIComponent(decoded(text.trim())).replace(/%(3A|2C|2F)/g, decodeURIComponent);
  const items = typed.trim().replace(/^\?/, "").split("&").filter((item) => item.trim() !== "")
    .map((item) => item.split(/=(.*)/s, 2).map(encoded).join("="));
  return encodeURIComponent(type.trim()) + (items.length ? `?${items.join("&")}` : "");
}

const withoutPage = (query) => query.split("&").filter((item) => !item.startsWith("_page=")).join("&");

/** The reverse, for a query from the URL. */
export const readableQuery = (query) =>
  withoutPage(query).split("&").map((item) =>
    decoded(item.replaceAll("+", " ")).replace(/&|%(?=[0-9a-f]{2})/gi, encodeURIComponent)).join("&");

export async function searchView(base, type, query) {
  const bundle = await getResource(`${base}/${type}?${query}`);
  const entries = (...modes) => list(bundle, "entry").filter((entry) => modes.includes(get(entry, "search", "mode")));
  const matches = entries("match").length;
  const total = get(bundle, "total");
  // The link starts with the FHIR port's base URL, if one is configured, so only its query is used.
  const next = get(list(bundle, "link").find((link) => get(link, "relation") === "next"), "url")?.replace(/^[^?]*\?/, "");
  const isFirst = query === withoutPage(query);
  const rows = entries("match", "include").map((entry) => row(base, entry));
  const extent = total !== undefined ? `${plural(Number(total), "match", "matches")}${Number(total) === matches ? "" : `, ${matches} on this page`}`
    : `${plural(matches, "match", "matches")} on this page`;
  return [
    h("div", { class: "heading" }, h("h2", { tabindex: -1 }, `${type} search`), h("p", { class: "muted", role: "status" }, extent)),
    h("div", { class: "panel" },
      entries("outcome").flatMap((entry) => list(entry, "resource", "issue")).map((issue) => notice("warn", "Warning", get(issue, "diagnostics"))),
      rows.length ? table("Search results", ["Resource", "Summary", "#Version", "#Last updated (UTC)"], rows, "wide")
        : muted(next ? "This page ended before a match was found. The search continues on the next page." : "No resources to show.")),
    (next || !isFirst) && h("nav", { class: "pages", "aria-label": "Pages" },
      !isFirst && h("a", { href: placeOf(base, `${type}?${withoutPage(query)}`) }, "First page"),
      next && h("a", { href: placeOf(base, `${type}?${next}`), rel: "next" }, "Next page")),
  ];
}

function row(base, entry) {
  const resource = get(entry, "resource");
  const path = `${get(resource, "resourceType")}/${get(resource, "id")}`;
  return [
    [h("a", { href: placeOf(base, path) }, path), get(entry, "search", "mode") === "include" && [" ", badge("info", "Included")]],
    name(summary(resource)), get(resource, "meta", "versionId"), time(get(resource, "meta", "lastUpdated")),
  ];
}
