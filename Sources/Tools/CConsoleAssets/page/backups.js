// The state of the archive, what it can restore, and the latest scheduled recovery points.

import { byId, facts, h, muted, name, notice, status, table, update } from "./dom.js";
import { bytes, clock, count, duration, time } from "./format.js";
import { loaded } from "./lists.js";
import { changes, restorable } from "./timeline.js";

export function showBackups(monitor) {
  if (monitor.cluster.data?.may.backups === false) {
    return update(byId("backup-report"), muted("You may not see backups. That needs the role operator, backup, recovery or auditor."));
  }
  const problem = monitor.backups.error?.message ?? (monitor.cluster.data && !monitor.hasQuorum && "The member has no quorum");
  update(byId("backup-report"), loaded(monitor.backups, details, problem ?? false));
}

const section = (id, title, hint, ...content) =>
  h("section", { id }, h("div", { class: "heading" }, h("h2", {}, title), hint && muted(hint)), h("div", { class: "panel" }, content));
const command = (text) => h("code", {}, `spinectl ${text}`);

function details(data) {
  const ago = (moment) => `${duration((data.now - moment) / 1000)} ago`;
  if (data.standby) {
    const { appliedThrough, copiedThrough, delaySeconds, failure, source, copy } = data.standby;
    return [
      notice("info", "This cluster is a standby", ["It serves no records until ", command("standby promote"), "."]),
      failure !== "" && notice("bad", "The follower has failed", failure),
      h("div", { class: "panel" }, facts([
        ["Writes applied through", appliedThrough ? ago(appliedThrough) : "nothing yet"],
        ["Archive copied through", copiedThrough ? ago(copiedThrough) : "nothing yet"],
        ["Delay", delaySeconds ? duration(delaySeconds) : "none"],
        ["Primary's repository", source],
        ["Own copy", copy],
      ])),
    ];
  }
  if (!data.isEnabled) {
    return h("div", { class: "panel" }, h("p", {}, status("warn", "Backups are off")), muted("Turn them on with ", command("backup enable"), "."));
  }
  return [
    data.alarm !== "" && notice("bad", "Backups fail or are overdue", data.alarm),
    data.isPaused && notice("warn", "Paused after a restore", ["Resume them with ", command("backup release"), "."]),
    h("div", { class: "panel" }, facts([
      ["Writes archived through", data.archivedThrough ? ago(data.archivedThrough) : "nothing yet"],
      ["Last recovery point", data.points.length ? ago(data.points[0].covered) : "none yet"],
      ["Interval", duration(data.fullEverySeconds)],
      ["Object Lock", data.objectLock],
      ["Repository", name(data.repository)],
    ])),
    surveyed(data.survey ?? {}),
    data.points.length > 0 && section("points", "Latest full recovery points", null,
      table("Recovery points", ["Point", "Taken (UTC)", "Kept until (UTC)", "#Versions", "#Size"],
        data.points.map((point) => [String(point.sequence), time(point.covered), ...(point.bytes === undefined
          ? [point.problem ? status("warn", point.problem) : "Reading…", "", ""]
          : [time(point.keepUntil), count(point.versions), bytes(point.bytes)])]))),
  ];
}

function surveyed(survey) {
  const failure = survey.failure
    && notice("bad", "The repository cannot be read", name(survey.failure), survey.readAt && `The charts are from ${clock(survey.readAt)}.`);
  if (!survey.readAt) return failure || muted("Reading the repository…");
  return [
    failure,
    section("restorable", "Restorable span", [`From the manifests at ${clock(survey.readAt)}. `, command("backup verify"), " checks the data."],
      survey.isBehind && notice("info", "Later manifests are still being read"),
      // What has not been read yet is not drawn as a gap.
      restorable(survey.restorable, survey.points, survey.isBehind ? 0 : survey.readAt)),
    section("changes", "Changes over time", ["Versions archived, for up to 24 hours. ", command("backup timeline"), " has details."],
      survey.hasEarlierChanges && notice("info", "Earlier segments are still being read"),
      survey.changes ? changes(survey.changes) : muted("No segment has been archived lately.")),
  ];
}
