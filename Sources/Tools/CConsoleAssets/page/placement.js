// Where the replicas of a keyspace or shard are, and whether enough of them run.

import { badge, h } from "./dom.js";
import { bytes, approximate, count, plural } from "./format.js";
import { some } from "./lists.js";
import { hexID, memberName, zoneName, zonesOf } from "./members.js";
import { SICKNESSES } from "./safety.js";

const STATES = { JOINING: "Joining", LEAVING: "Leaving", RETIRED: "Retired", LEARNER: "Learner" };
const REBUILDS = { EXPECTED: "Lost, to be rebuilt", NO_MEMBER_IN_ZONE: "Lost, no spare member" };
/** Worst first. */
const CONDITIONS = [["bad", "Unavailable"], ["warn", "Degraded"], ["info", "Deleting"], ["info", "Restoring"], ["info", "Moving"], ["good", "Healthy"]];

/** The Raft groups of a keyspace: its shards, or itself. */
export const groupsOf = (keyspace) => keyspace.shards ?? [keyspace];

export function kindOf(keyspace) {
  const isBase = /^fhir(-|$)/.test(keyspace.name);
  if (keyspace.shards) return isBase ? `FHIR base, ${plural(keyspace.shards.length, "partition")}` : plural(keyspace.shards.length, "shard");
  return isBase ? "FHIR base" : keyspace.builtIn ? "Built in" : keyspace.name.startsWith("audit_") ? "Audit log" : "Key-value";
}

const replicasOf = (group) => group.replicas ?? [];
const isRunning = (replica) => replica.health === "healthy";

/** As `KeyspaceFacts.replicasExpected`. */
const replicasExpected = (group, members) => (/^(terminology$|audit_)/.test(group.name) ? Math.min(group.replicasWanted, members.size) : group.replicasWanted);

/** An index of CONDITIONS. `unavailable` has the names of the groups that cannot commit. */
function groupRank(group, { unavailable, members }) {
  const voters = replicasOf(group).filter((replica) => replica.state === "SERVING");
  const running = voters.filter(isRunning).length;
  if (group.deleting) return 2;
  return [unavailable.has(group.name), running < replicasExpected(group, members), false, group.restoring,
    replicasOf(group).some((replica) => ["JOINING", "LEAVING"].includes(replica.state)), true].findIndex(Boolean);
}

const rank = (keyspace, columns) => Math.min(...groupsOf(keyspace).map((group) => groupRank(group, columns)));

/** The unavailable ones, then the degraded ones, then the others in their order. */
export const troubledFirst = (keyspaces, columns) =>
  keyspaces.map((keyspace) => [Math.min(rank(keyspace, columns), 2), keyspace]).sort(([a], [b]) => a - b).map(([, keyspace]) => keyspace);

/** `show(tone, text)` draws it. */
export function condition(keyspace, columns, show = badge) {
  const worst = rank(keyspace, columns);
  const [tone, text] = CONDITIONS[worst];
  const affected = keyspace.shards?.filter((shard) => groupRank(shard, columns) === worst).length;
  return show(tone, keyspace.shards && tone !== "good" ? `${text}: ${count(affected)} of ${count(keyspace.shards.length)}` : text);
}

/** The columns that the lists of keyspaces and of shards share: one for each zone, then size and load. */
export class Columns {
  constructor(monitor) {
    const { members, placements, keyspaces, safety } = monitor.cluster.data;
    this.unavailable = new Set(safety?.unavailable);
    this.zones = zonesOf(members);
    // By their ID in decimal.
    this.members = new Map(members.map((member) => [BigInt(`0x${member.id}`).toString(), member]));
    // A replica on the serving member knows its leader sooner than the measurements do.
    this.leaders = new Map([...placements, ...keyspaces].map((group) => [group.name, group.leader]));
    this.loads = monitor.capacity.data && new Map(monitor.capacity.data.groups?.map((group) => [group.name, group]));
  }

  get headings() {
    return [...this.zones.map((zone) => h("span", {}, zoneName(zone))), ...(this.loads ? ["#Size", "#Requests/s"] : [])];
  }

  /** The replicas of these groups in one zone. */
  replicas(groups, zone) {
    return groups.flatMap(replicasOf).filter((replica) => this.#member(replica).zone === zone);
  }

  cells(keyspace) {
    const groups = groupsOf(keyspace);
    const places = this.zones.map((zone) => this.replicas(groups, zone))
      .map((replicas) => (replicas.length === 0 ? "–" : keyspace.shards ? this.#spread(replicas) : replicas.map((replica) => this.#replica(keyspace, replica))));
    if (!this.loads) return places;
    const loads = groups.map((group) => this.loads.get(group.name)).filter(Boolean);
    const total = (field, show) => (loads.length ? (loads.length < groups.length ? "≥ " : "") + show(loads.reduce((sum, load) => sum + Number(load[field] ?? 0), 0)) : "–");
    return [...places, total("bytes", bytes), total("requestsPerSecond", (rate) => approximate(Math.round(rate * 10) / 10))];
  }

  holds(keyspace, text) {
    return groupsOf(keyspace).flatMap(replicasOf).some((replica) => this.#member(replica).name?.toLowerCase() === text);
  }

  #member = (replica) => this.members.get(replica.memberId) ?? { id: hexID(replica.memberId), zone: replica.zone ?? "" };

  #replica(group, replica) {
    const leads = this.leaders.get(group.name) === this.#member(replica).id && isRunning(replica) && !this.unavailable.has(group.name);
    return h("div", {}, memberName(this.#member(replica)), [
      leads && badge("info", "Leader"), STATES[replica.state] && badge("info", STATES[replica.state]),
      SICKNESSES[replica.health] && badge("bad", SICKNESSES[replica.health]), replica.health === "behind" && badge("warn", "Lagging"),
      replica.quarantined && badge("bad", "Quarantined"), !replica.reachable && badge("bad", REBUILDS[replica.rebuild] ?? "Lost"),
    ].map((mark) => mark && [" ", mark]));
  }

  #spread(replicas) {
    const counts = new Map();
    for (const replica of replicas) counts.set(replica.memberId, (counts.get(replica.memberId) ?? 0) + 1);
    const lost = replicas.filter((replica) => !replica.reachable).length;
    const unhealthy = replicas.filter((replica) => replica.reachable && replica.state === "SERVING" && !isRunning(replica)).length;
    return [some([...counts].map(([memberId, number]) => [memberName(this.#member({ memberId })), `\u00a0×\u00a0${count(number)}`]), 3),
      lost > 0 && [" ", badge("bad", `${count(lost)} lost`)], unhealthy > 0 && [" ", badge("warn", `${count(unhealthy)} unhealthy`)]];
  }
}
