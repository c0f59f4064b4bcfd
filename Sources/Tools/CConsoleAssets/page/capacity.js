// The use of disks, cores and apply threads, as `spinectl capacity` reports it.

import { badge, byId, h, muted, name, notice, status, svg, table, tiles, update } from "./dom.js";
import { bytes, count, plural } from "./format.js";
import { keyspaceLink } from "./keyspaces.js";
import { loaded, some } from "./lists.js";
import { hexID, inOrder, memberName } from "./members.js";

const GROUPS_SHOWN = 10;

const decimal = (number) => String(Number(number.toFixed(2)));
const percent = (fraction) => `${Math.round(100 * fraction)}%`;
const RESOURCES = [["disk", "Disk", bytes], ["cpu", "Cores", decimal], ["apply", "Apply threads", decimal]];

export function showCapacity(monitor) {
  update(byId("capacity-report"), monitor.cluster.data?.may.capacity === false
    ? muted("You may not see the capacity. That needs the role operator, backup, recovery or auditor.") : loaded(monitor.capacity, report));
}

/** A bar with a mark at the target, and its figures as text. Protobuf's JSON leaves out zeros. */
function meter({ used = 0, capacity = 0 }, show, targetPercent) {
  const fraction = capacity ? used / capacity : 0;
  const isOver = 100 * fraction > targetPercent;
  return h("div", { class: isOver ? "meter warn" : "meter info" },
    h("span", {}, isOver ? status("warn", percent(fraction)) : h("strong", {}, percent(fraction)), ` · ${show(used)} of ${show(capacity)}`),
    svg("svg", { viewBox: "0 0 100 1", preserveAspectRatio: "none", "aria-hidden": "true" },
      svg("rect", { class: "track", width: 100, height: 1 }), svg("rect", { width: Math.min(100, 100 * fraction), height: 1 }),
      svg("path", { d: `M${targetPercent} 0v1` })));
}

function report(data) {
  const { targetPercent, nodes = 0, nodesNeeded = 0, groups = [] } = data;
  const members = data.members.map((member) => ({ name: "", zone: "", ...member, id: hexID(member.id) })).sort((a, b) => inOrder(a.zone, b.zone) || inOrder(a.name, b.name));
  const silent = members.filter((member) => !member.measured);
  const link = (group) => keyspaceLink(group.keyspace, group.name);
  const excess = (flag, title) => groups.some((group) => group[flag])
    && notice("warn", title, some(groups.filter((group) => group[flag]).map(link)), "More members cannot help. Split them, or use larger machines.");
  const top = (title, field, heading, show) => h("section", {}, h("h2", {}, title), h("div", { class: "panel" },
    table(title, ["Keyspace or shard", heading], groups.toSorted((a, b) => (b[field] ?? 0) - (a[field] ?? 0)).slice(0, GROUPS_SHOWN)
      .map((group) => [link(group), show(Number(group[field] ?? 0))]))));
  return [
    tiles([["Status", nodesNeeded > nodes ? status("warn", "Too few nodes") : silent.length ? status("warn", "Not all measured") : status("good", "Enough nodes")],
      ["Nodes", count(nodes)], [`Needed at ${targetPercent}% utilisation`, plural(nodesNeeded, "node")], ["Raft groups measured", count(groups.length)]]),
    silent.length > 0 && notice("warn", "The totals lack members that did not respond", some(silent.map(memberName))),
    excess("tooLarge", "Too large for one member"), excess("tooBusy", "Too busy for one member"),
    h("section", {}, h("h2", {}, "Whole cluster"), h("div", { class: "panel" },
      table("Resources", ["Resource", "Used", "#Used without the largest zone", "#Nodes needed"], RESOURCES.map(([field, title, show]) => {
        const use = data[field] ?? {};
        return [title, meter(use, show, targetPercent), use.capacityAfterZoneLoss ? percent((use.used ?? 0) / use.capacityAfterZoneLoss) : "–", count(use.nodesNeeded ?? 0)];
      }), "wide"))),
    h("section", {}, h("h2", {}, "Members"), h("div", { class: "panel" },
      table("Members", ["Member", "Zone", "Disk", "Cores", "Apply thread", "#Replicas", "#Leaders"], members.map((member) => [
        memberName(member), name(member.zone), ...(member.measured
          ? [...RESOURCES.map(([field, , show]) => meter(member[field] ?? {}, show, targetPercent)), count(member.replicas ?? 0), count(member.leaders ?? 0)]
          : [badge("bad", "Not responding"), "", "", "", ""])]), "wide"))),
    h("div", { class: "columns" }, top("Largest", "bytes", "#Size of a replica", bytes), top("Busiest", "requestsPerSecond", "#Requests/s", decimal)),
  ];
}
