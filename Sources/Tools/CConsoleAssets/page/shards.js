// One keyspace: its shards or partitions, their keys, and their placement by zone.

import { byId, h, muted, name, notice, status, table, tiles, update } from "./dom.js";
import { bytes, count, keyText, plural } from "./format.js";
import { loaded, paged } from "./lists.js";
import { Columns, condition, groupsOf, kindOf, troubledFirst } from "./placement.js";

export function showShards(monitor) {
  const wanted = monitor.place.keyspace;
  update(byId("keyspace-name"), name(wanted));
  update(byId("shards"), monitor.cluster.data ? loaded(monitor.keyspaces, () =>
    (monitor.keyspace ? details(monitor, monitor.keyspace) : notice("bad", "Not found", ["There is no keyspace ", name(wanted), "."]))) : muted("Loading…"));
}

function details(monitor, keyspace) {
  const columns = new Columns(monitor);
  const base = monitor.cluster.data.bases?.find((base) => base.name === keyspace.name);
  const hasRanges = Boolean(keyspace.shards) && !base && !keyspace.deleting;
  const mayList = monitor.cluster.data.may.shards;
  const source = mayList && monitor.shards.route === `shards/${keyspace.name}` ? monitor.shards : {};
  const ranges = source.data && new Map(source.data.shards.map((shard) => [`${keyspace.name}.${shard.number}`, shard]));
  const noun = !keyspace.shards ? "Group" : base ? "Partition" : "Shard";
  return [
    tiles([["Status", condition(keyspace, columns, status)], ["Kind", kindOf(keyspace)], ["Replicas wanted", count(keyspace.replicasWanted ?? 0)],
      ...(source.data ? sharding(source.data.sharding ?? {}) : [])]),
    base?.mayRead && h("p", {}, h("a", { href: `#/${base.name}`, "data-key": "explore" }, "Open in the FHIR explorer")),
    hasRanges && (mayList ? loaded(source, (data) => transfer(keyspace, data), source.error?.message ?? (!monitor.hasQuorum && "The shards' keys need a quorum"))
      : muted("You may not see the shards' keys, which may name patients. That needs the role operator or recovery.")),
    h("div", { class: "panel" }, paged(troubledFirst(groupsOf(keyspace), columns), monitor.place.page, `#/keyspaces/${keyspace.name}`, (groups) =>
      table(`${noun}s of ${keyspace.name}`, [noun, ...(ranges ? ["From key", "Up to key"] : []), "Status", ...columns.headings],
        groups.map((group) => [name(group.name), ...(ranges ? keys(ranges.get(group.name)) : []), condition(group, columns), ...columns.cells(group)]), "wide"))),
  ];
}

const key = (base64, otherwise) => (base64 ? h("code", { class: "key" }, name(keyText(base64))) : h("span", { class: "muted" }, otherwise));

/** The two routes are polled apart, so a new shard may be in only one of them. */
const keys = (shard) => (shard ? [key(shard.firstKey, "start"), key(shard.endKey, "end")] : ["–", "–"]);

const sharding = ({ splitBytes, partitionBytes, partitionSegments, partitionSeparator }) => [
  ["A shard splits", splitBytes ? `at ${bytes(Number(splitBytes))}` : "on command"],
  ["Keys stay together by", partitionBytes ? `their first ${plural(partitionBytes, "byte")}`
    : partitionSegments ? [`${plural(partitionSegments, "segment")} ending in `, key(partitionSeparator)] : "no prefix"],
];

const transfer = (keyspace, { targets, failure }) => [
  targets && notice("info", targets.length > 1 ? "A split is in progress" : "A merge is in progress", ...targets.map((target) => {
    const [from, to] = keys(target);
    return [name(`${keyspace.name}.${target.number}`), " gets the keys from ", from, " up to ", to];
  })),
  failure && notice("warn", "The last split or merge was given up", name(failure)),
];
