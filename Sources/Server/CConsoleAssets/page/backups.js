// The state of the archive, and the latest scheduled recovery points.

import { byId, facts, h, muted, name, notice, status, table, update } from "./dom.js";
import { bytes, clock, count, duration, time } from "./format.js";

export function showBackups(monitor) {
  const { data, at, error } = monitor.backups;
  if (monitor.cluster.data?.may.backups === false) {
    return update(byId("backups"), muted("You may not see backups. That needs the role operator, backup, recovery or auditor."));
  }
  const problem = error?.message ?? (monitor.cluster.data && !monitor.hasQuorum && "The member has no quorum");
  update(byId("backups"),
    problem && notice("warn", data ? `Stale since ${clock(at)}` : "No data", `${problem}.`),
    data ? details(data) : !problem && muted("Loading…"));
}

function details(data) {
  if (!data.isEnabled) {
    return [h("p", {}, status("warn", "Backups are off")), muted("Turn them on with ", h("code", {}, "spinectl backup enable"), ".")];
  }
  const ago = (moment) => `${duration((data.now - moment) / 1000)} ago`;
  return [
    data.alarm !== "" && notice("bad", "Backups fail or are overdue", data.alarm),
    data.isPaused && notice("warn", "Paused after a restore", ["Resume them with ", h("code", {}, "spinectl snapshot release"), "."]),
    facts([
      ["Writes archived through", data.archivedThrough ? ago(data.archivedThrough) : "nothing yet"],
      ["Last recovery point", data.points.length ? ago(data.points[0].covered) : "none yet"],
      ["Interval", duration(data.fullEverySeconds)],
      ["Object Lock", data.objectLock],
      ["Repository", name(data.repository)],
    ]),
    data.points.length > 0 && table("Recovery points", ["Point", "Taken (UTC)", "Kept until (UTC)", "#Versions", "#Size"],
      data.points.map((point) => [String(point.sequence), time(point.covered), ...(point.bytes === undefined
        ? [point.problem ? status("warn", point.problem) : "Reading…", "", ""]
        : [time(point.keepUntil), count(point.versions), bytes(point.bytes)])])),
  ];
}
