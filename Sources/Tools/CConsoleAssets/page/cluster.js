// The banner of every view, and the cluster's overview, zones and members, keyspaces and alarms.

import { badge, byId, facts, h, muted, name, notice, status, table, tiles, update } from "./dom.js";
import { approximate, bytes, clock, count, duration, plural } from "./format.js";
import { keyspaceLink } from "./keyspaces.js";
import { some } from "./lists.js";
import { byName, memberName, nameOf, zoneName, zonesOf } from "./members.js";
import { SICKNESSES, findingNotes, safetyNotes } from "./safety.js";

/** The view of keyspaces has the rest. */
const GROUPS_SHOWN = 10;
const ALARM_CAUSES = {
  request: "Raised by an operator.",
  quota: "The data exceeds --quota-backend-bytes.",
  disk: "The disk is nearly full.",
  fullMember: "The disk is nearly full. Only keyspaces that cannot do without this member refuse writes.",
  snapshot: "A replica cannot catch up, because its snapshot does not fit on the disk.",
  rebuild: "A damaged replica is being replaced by another member's.",
  dispute: "Members hold different data, and no majority agrees.",
  damage: "The member has found damage in its data.",
  clock: "The member's clock disagrees with the quorum's.",
  backup: "Backups fail or are overdue.",
};

const isDegraded = (placement) => !placement.hasMajority || placement.running < placement.wanted;

const isStale = ({ cluster, hasQuorum }) => Boolean(cluster.data) && (Boolean(cluster.error) || !hasQuorum);

export function showFrame(monitor) {
  const { data } = monitor.cluster;
  update(byId("banner"), banner(monitor));
  for (const id of ["cluster", "keyspaces", "keyspace", "capacity", "backups"]) byId(id).classList.toggle("stale", isStale(monitor));
  update(byId("session"), data && ["Served by ", nameOf(data, data.member), " · ",
    data.user === null ? badge("warn", "Authentication is off") : ["Signed in as ", name(data.user)]]);
}

export function showCluster(monitor) {
  const { data, at, error } = monitor.cluster;
  if (!data) return update(byId("freshness"), error ? "No data" : "Loading…");

  const alarms = [...data.alarms, ...(data.hasBackupAlarm ? [{ kind: "BACKUP", cause: "backup", member: "0" }] : [])];
  update(byId("freshness"), isStale(monitor) && [badge("warn", "Stale"), " "], `Cluster ${data.cluster} · level ${data.level} · updated ${clock(at)}`);
  update(byId("overview"), tiles(overview(monitor, alarms)));
  update(byId("findings"), findingNotes(monitor.findings));
  update(byId("safety"), safetyNotes(data));
  update(byId("zones"), zonesOf(data.members).map((zone) => zoneCard(monitor, zone)));
  update(byId("alarms"), alarms.length ? h("ul", { class: "notes" }, alarms.map((alarm) => alarmItem(data, alarm))) : muted("No alarm is raised."));
  const all = groups(data);
  update(byId("groups"), table("Keyspaces", ["Keyspace", "Leader", "#Term", "#Revision"], all.slice(0, GROUPS_SHOWN).map((group) => groupRow(data, group))),
    all.length > GROUPS_SHOWN && h("p", {}, h("a", { href: "#/keyspaces", "data-key": "all" }, `All ${count(all.length)} keyspaces and shards`)));
}

/** Those in trouble, then those with a replica on this member, then the others. */
function groups(data) {
  const all = new Map(data.keyspaces.map((replica) => [replica.name, { name: replica.name, replica }]));
  for (const placement of data.placements) all.set(placement.name, { name: placement.name, ...all.get(placement.name), placement });
  const rank = ({ replica, placement }) =>
    (placement?.hasMajority === false || (replica && !(replica.isTrusted && replica.leader)) ? 0 : placement && isDegraded(placement) ? 1 : 2);
  return [...all.values()].sort((a, b) => rank(a) - rank(b));
}

function groupRow(data, { name: group, replica, placement }) {
  const title = [keyspaceLink(group.split(".")[0], group), replica?.isTrusted === false && [" ", badge("bad", "Damaged here")], availabilityBadge(placement)];
  if (!replica) return [title, "No replica here", "", ""];
  return [title, replica.leader && placement?.hasMajority !== false ? nameOf(data, replica.leader) : badge("bad", "No leader"),
    count(replica.term), count(BigInt(replica.revision))];
}

function availabilityBadge(placement) {
  if (!placement || !isDegraded(placement)) return null;
  return [" ", placement.hasMajority ? badge("warn", `${placement.running} of ${placement.wanted} replicas`) : badge("bad", "No majority")];
}

function lostKeyspaces(data) {
  const lost = data.placements.filter((placement) => !placement.hasMajority);
  if (!lost.length) return null;
  const missing = [...new Set(lost.flatMap((placement) => placement.missing))];
  return notice("bad", ["No majority in ", some(lost.map((placement) => placement.name))],
    "Their writes and linearizable reads fail.",
    ["Unreachable or unhealthy: ", some(missing.map((id) => nameOf(data, id)))]);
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
  const report = monitor.findings.data;
  const [, tone, condition] = [
    [error, "warn", "Unknown"],
    [!monitor.hasQuorum, "bad", "No quorum"],
    [alarms.some((alarm) => alarm.stopsWrites), "bad", "Writes stopped"],
    [rule.isWaiting, "bad", "Writes wait for a zone"],
    [data.safety?.unavailable.length, "bad", "Keyspace unavailable"],
    [report?.findings.some((finding) => finding.severity === "critical"), "bad", "Critical"],
    [data.keyspaces.some((keyspace) => !keyspace.leader), "warn", "Electing a leader"],
    [reached < data.members.length || alarms.length || rule.isOverridden || data.members.some((member) => member.isBehind || SICKNESSES[member.health])
      || data.placements.some(isDegraded) || data.members.some((member) => member.isQuarantined)
      || data.keyspaces.some((keyspace) => !keyspace.isTrusted), "warn", "Degraded"],
    [report?.findings.length, "warn", "Warnings"],
    [monitor.findings.error || report?.unchecked.length, "warn", "Not fully checked"],
    [!report, "info", "Checking…"],
    [true, "good", "Healthy"],
  ].find(([applies]) => applies);
  return [
    ["Status", status(tone, condition)],
    ["Members reachable", `${reached} of ${data.members.length}`],
    ["Each write is in at least", [plural(rule.assured, "zone"), rule.isOverridden && [" ", badge("warn", "Rule overridden")]]],
    [["Data on ", nameOf(data, data.member)], bytes(data.stateBytes) + (data.quotaBytes ? ` of ${bytes(data.quotaBytes)}` : "")],
  ];
}

function zoneCard(monitor, zone) {
  const { data } = monitor.cluster;
  const members = data.members.filter((member) => member.zone === zone).sort(byName);
  return h("div", { class: "panel zone" },
    h("h3", {}, zoneName(zone), zone !== "" && zone === data.zoneRule.preferred && " · preferred for leaders"),
    members.map((member) => memberCard(monitor, member)));
}

/** `error` is that of the latest request for the cluster's status. */
function memberBadges(data, member, error) {
  if (error?.status === 0 && member.id === data.member) return badge("bad", "Not responding");
  return [
    member.isLearner && badge("info", member.isStorage ? "Storage" : member.isStandby ? "Standby" : "Learner"),
    member.isQuarantined && badge("bad", "Quarantined"),
    member.isDrained && badge("warn", "Drained"),
    member.isReachable && member.isBehind && badge("warn", "Lagging"),
    SICKNESSES[member.health] ? badge("bad", SICKNESSES[member.health]) :
      member.isReachable ? (error ? badge("info", "Was up") : badge("good", "Up")) : member.name ? badge("bad", "Lost") : badge("warn", "Not started"),
  ];
}

/** Of the last interval of the plots. */
function requestRate(traffic, id) {
  const member = traffic?.members.find((member) => member.id === id);
  return member && member.keyValue !== null ? approximate((member.keyValue + member.fhir) / traffic.intervalSeconds) : "unknown";
}

function memberCard(monitor, member) {
  const { data, error } = monitor.cluster;
  const leaders = new Map([...data.keyspaces, ...data.placements, ...data.keyspaces].map((group) => [group.name, group.leader]));
  const led = [...leaders].filter(([, leader]) => leader === member.id).map(([group]) => group);
  const url = member.id !== data.member && consoleURL(member);
  const role = member.isReachable
    ? (led.length ? h("strong", {}, "Leader of ", some(led, led.length > 3 ? 2 : 3)) : member.isLearner && !member.isStorage ? "Does not vote" : "Follower")
    : (member.silentSeconds === null ? "No contact" : `Last contact ${duration(member.silentSeconds)} ago`);
  return h("div", { class: "member" },
    h("div", { class: "heading" },
      h("h4", {}, url ? h("a", { href: url, "data-key": member.id, title: "Open this member's console" }, memberName(member)) : memberName(member)),
      h("span", { class: "badges" }, monitor.findings.data?.flags[member.id]?.map((flag) => badge("warn", flag)),
        memberBadges(data, member, error))),
    h("p", {}, role),
    muted(`ID ${member.id}`, member.id === data.member && " · serves this page"),
    facts([...Object.entries(member.lag).map(([keyspace, lag]) => [`Lag, ${keyspace}`, lag === null ? "unknown" : count(lag)]),
      ["Requests/s", requestRate(monitor.traffic.data, member.id)]]));
}

const alarmItem = (data, alarm) =>
  h("li", {}, badge(alarm.stopsWrites ? "bad" : "warn", alarm.kind), " ",
    alarm.member !== "0" && [h("strong", {}, nameOf(data, alarm.member)), ": "],
    ALARM_CAUSES[alarm.cause] ?? alarm.cause, alarm.stopsWrites && " Writes are refused.");
