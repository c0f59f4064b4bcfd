// The banner, the overview, zones and members, keyspaces and alarms.

import { badge, byId, facts, h, muted, name, notice, status, table, update } from "./dom.js";
import { bytes, clock, count, duration, plural } from "./format.js";

/** A busy member is always a few entries behind. */
const LAG_NOTABLE = 1000;
const ALARM_CAUSES = {
  request: "Raised by an operator.",
  quota: "The data exceeds --quota-backend-bytes.",
  disk: "The disk is nearly full.",
  rebuild: "A damaged replica is being replaced by another member's.",
  dispute: "Members hold different data, and no majority agrees.",
  damage: "The member has found damage in its data.",
  clock: "The member's clock disagrees with the quorum's.",
  backup: "Backups fail or are overdue.",
};

/** A member has no name until its first start. */
export const memberName = (member) => name(member.name || member.id);

const nameOf = (data, id) => memberName(data.members.find((member) => member.id === id) ?? { id });
const byName = (a, b) => a.name.localeCompare(b.name, "en", { numeric: true });
const isDegraded = (placement) => !placement.hasMajority || placement.running < placement.wanted;
const isLagging = (member) => Object.values(member.lag).some((lag) => lag >= LAG_NOTABLE);

export function showCluster(monitor) {
  const { data, at, error } = monitor.cluster;
  const isStale = Boolean(data) && (Boolean(error) || !monitor.hasQuorum);
  update(byId("banner"), banner(monitor));
  byId("cluster").classList.toggle("stale", isStale);
  if (!data) return update(byId("freshness"), error ? "No data" : "Loading…");

  const alarms = [...data.alarms, ...(monitor.traffic.hasBackupAlarm ? [{ kind: "BACKUP", cause: "backup", member: "0" }] : [])];
  update(byId("session"), "Served by ", nameOf(data, data.member), " · ",
    data.user === null ? badge("warn", "Authentication is off") : ["Signed in as ", name(data.user)]);
  update(byId("freshness"), isStale && [badge("warn", "Stale"), " "], `Cluster ${data.cluster} · level ${data.level} · updated ${clock(at)}`);
  update(byId("overview"), overview(monitor, alarms).map(([term, value]) =>
    h("div", { class: "panel" }, h("dt", {}, term), h("dd", {}, value))));
  update(byId("zones"), [...new Set(data.members.map((member) => member.zone))].sort().map((zone) => zoneCard(data, zone, error)));
  update(byId("alarms"), alarms.length ? h("ul", {}, alarms.map((alarm) => alarmItem(data, alarm))) : h("p", {}, status("good", "No alarms")));
  update(byId("keyspaces"), table("Keyspaces", ["Keyspace", "Leader", "#Term", "#Revision"], keyspaceRows(data)));
}

/** The keyspaces with a replica on this member, then the others. */
function keyspaceRows(data) {
  const placementOf = (keyspace) => data.placements.find((placement) => placement.name === keyspace.name);
  const elsewhere = data.placements.filter((placement) => !data.keyspaces.some((keyspace) => keyspace.name === placement.name));
  return [
    ...data.keyspaces.map((keyspace) => [
      [keyspace.name, !keyspace.isTrusted && [" ", badge("bad", "Damaged here")], availabilityBadge(placementOf(keyspace))],
      keyspace.leader && placementOf(keyspace)?.hasMajority !== false ? nameOf(data, keyspace.leader) : badge("bad", "No leader"),
      count(keyspace.term), count(BigInt(keyspace.revision))]),
    ...elsewhere.map((placement) => [[placement.name, availabilityBadge(placement)], "No replica here", "", ""]),
  ];
}

function availabilityBadge(placement) {
  if (!placement || !isDegraded(placement)) return null;
  return [" ", placement.hasMajority ? badge("warn", `${placement.running} of ${placement.wanted} replicas`) : badge("bad", "No majority")];
}

function lostKeyspaces(data) {
  const lost = data.placements.filter((placement) => !placement.hasMajority);
  if (!lost.length) return null;
  const missing = [...new Set(lost.flatMap((placement) => placement.missing))];
  return notice("bad", `No majority in ${lost.map((placement) => placement.name).join(", ")}`,
    "Their writes and linearizable reads fail.",
    ["Unreachable or quarantined: ", missing.map((id, index) => [index > 0 && ", ", nameOf(data, id)])]);
}

function banner(monitor) {
  const { data, at, error } = monitor.cluster;
  if (!error && (!data || monitor.hasQuorum)) return data ? lostKeyspaces(data) : null;
  const own = data ? nameOf(data, data.member) : "The member";
  const links = (data?.members ?? []).filter((member) => member.id !== data.member && consoleURL(member)).sort(byName).map((member, index) =>
    [index > 0 && ", ", h("a", { href: consoleURL(member), "data-key": member.id }, memberName(member))]);
  const others = links.length > 0 && ["Open the console of another member: ", links];
  if (!error) {
    const reached = monitor.voters.filter((member) => member.isReachable).length;
    return notice("bad", [own, " has no quorum"],
      `It reaches ${reached} of ${plural(monitor.voters.length, "voter")}, so what it knows of the cluster may be stale.`, others);
  }
  return notice("bad", [own, error.status === 0 ? " is not responding" : " did not send the cluster's status"],
    `${error.message}. ${data ? `The status on this page is stale: it is from ${clock(at)}. ` : ""}The page keeps trying.`, others);
}

/** Only http and https, whatever a member advertises. */
function consoleURL(member) {
  const url = member.clientURLs.find((text) => /^https?:\/\/[^/\s]+$/.test(text));
  return url && `${url}/console/`;
}

function overview(monitor, alarms) {
  const { data, error } = monitor.cluster;
  const reached = data.members.filter((member) => member.isReachable).length;
  const rule = data.zoneRule;
  const [, tone, condition] = [
    [error, "warn", "Unknown"],
    [!monitor.hasQuorum, "bad", "No quorum"],
    [data.placements.some((placement) => !placement.hasMajority), "bad", "Keyspace unavailable"],
    [alarms.some((alarm) => alarm.stopsWrites), "bad", "Writes stopped"],
    [rule.isWaiting, "bad", "Writes wait for a zone"],
    [data.keyspaces.some((keyspace) => !keyspace.leader), "warn", "Electing a leader"],
    [reached < data.members.length || alarms.length || rule.isOverridden || data.members.some(isLagging)
      || data.placements.some(isDegraded) || data.members.some((member) => member.isQuarantined)
      || data.keyspaces.some((keyspace) => !keyspace.isTrusted), "warn", "Degraded"],
    [true, "good", "Healthy"],
  ].find(([applies]) => applies);
  return [
    ["Status", status(tone, condition)],
    ["Members reachable", `${reached} of ${data.members.length}`],
    ["Each write is in at least", [plural(rule.assured, "zone"), rule.isOverridden && [" ", badge("warn", "Rule overridden")]]],
    [["Data on ", nameOf(data, data.member)], bytes(data.stateBytes) + (data.quotaBytes ? ` of ${bytes(data.quotaBytes)}` : "")],
  ];
}

function zoneCard(data, zone, error) {
  const members = data.members.filter((member) => member.zone === zone).sort(byName);
  return h("div", { class: "panel zone" },
    h("h3", {}, zone ? ["Zone ", name(zone)] : "No zone", zone !== "" && zone === data.zoneRule.preferred && " · preferred for leaders"),
    members.map((member) => memberCard(data, member, error)));
}

/** `error` is that of the latest request for the cluster's status. */
function memberBadges(data, member, error) {
  if (error?.status === 0 && member.id === data.member) return badge("bad", "Not responding");
  return [
    member.isLearner && badge("info", member.isStandby ? "Standby" : "Learner"),
    member.isQuarantined && badge("bad", "Quarantined"),
    member.isDrained && badge("warn", "Drained"),
    member.isReachable && isLagging(member) && badge("warn", "Lagging"),
    member.isReachable ? (error ? badge("info", "Was up") : badge("good", "Up")) : member.name ? badge("bad", "Lost") : badge("warn", "Not started"),
  ];
}

function memberCard(data, member, error) {
  const led = data.keyspaces.filter((keyspace) => keyspace.leader === member.id).map((keyspace) => keyspace.name);
  const url = member.id !== data.member && consoleURL(member);
  const role = member.isReachable
    ? (led.length ? h("strong", {}, `Leader of ${led.join(", ")}`) : member.isLearner ? "Does not vote" : "Follower")
    : (member.silentSeconds === null ? "No contact" : `Last contact ${duration(member.silentSeconds)} ago`);
  return h("div", { class: "member" },
    h("div", { class: "heading" },
      h("h4", {}, url ? h("a", { href: url, "data-key": member.id, title: "Open this member's console" }, memberName(member)) : memberName(member)),
      h("span", { class: "badges" }, memberBadges(data, member, error))),
    h("p", {}, role),
    muted(`ID ${member.id}`, member.id === data.member && " · serves this page"),
    facts(Object.entries(member.lag).map(([keyspace, lag]) => [`Lag, ${keyspace}`, lag === null ? "unknown" : count(lag)])));
}

const alarmItem = (data, alarm) =>
  h("li", {}, badge(alarm.stopsWrites ? "bad" : "warn", alarm.kind), " ",
    alarm.member !== "0" && [h("strong", {}, nameOf(data, alarm.member)), ": "],
    ALARM_CAUSES[alarm.cause] ?? alarm.cause, alarm.stopsWrites && " Writes are refused.");
