// Every keyspace, with the placement of its replicas by zone.

import { byId, h, muted, name, table, tiles, update } from "./dom.js";
import { count, plural } from "./format.js";
import { loaded, paged } from "./lists.js";
import { zoneName } from "./members.js";
import { Columns, condition, groupsOf, kindOf, troubledFirst } from "./placement.js";

export const keyspaceLink = (keyspace, text = keyspace) =>
  h("a", { href: `#/keyspaces/${encodeURIComponent(keyspace)}`, "data-key": text }, name(text));

export function showKeyspaces(monitor) {
  if (!monitor.cluster.data) return update(byId("keyspace-list"), muted("Loading…"));
  const columns = new Columns(monitor);
  const all = monitor.keyspaces.data?.keyspaces;
  const groups = all?.flatMap(groupsOf);
  update(byId("keyspace-totals"), all && tiles([
    ["Keyspaces", `${count(all.length)} in ${plural(groups.length, "Raft group")}`],
    ...columns.zones.map((zone) => [zoneName(zone), plural(columns.replicas(groups, zone).length, "replica")]),
  ]));
  update(byId("keyspace-list"), loaded(monitor.keyspaces, () => {
    const filter = byId("filter").value.trim().toLowerCase();
    const found = filter ? all.filter((keyspace) => keyspace.name.includes(filter) || columns.holds(keyspace, filter)) : all;
    if (found.length === 0) return h("p", { class: "muted", role: "status" }, "No keyspace matches.");
    return paged(troubledFirst(found, columns), monitor.place.page, "#/keyspaces", (keyspaces) =>
      table("Keyspaces", ["Keyspace", "Kind", "Status", ...columns.headings],
        keyspaces.map((keyspace) => [keyspaceLink(keyspace.name), kindOf(keyspace), condition(keyspace, columns), ...columns.cells(keyspace)]), "wide"));
  }));
}
