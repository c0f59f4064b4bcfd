// Doctor's findings, what the cluster can lose now, and the progress of rebuilds. The server decides all three.

import { badge, h, muted, name, status, svg } from "./dom.js";
import { bytes, count, duration, plural } from "./format.js";
import { some } from "./lists.js";
import { nameOf } from "./members.js";

export const SICKNESSES = { full: "Disk full", hung: "Disk hangs", looping: "Crash loop", slow: "Disk slow" };

const note = (tone, title, ...text) => h("li", {}, badge(tone, title), " ", text);

/** Takes the monitor's source `findings`. Its texts hold names from outside. */
export function findingNotes({ data, error }) {
  const failure = error && note("warn", "Not checked", `${error.message}.`, data && " The findings below are from an earlier check.");
  if (!data) return failure ? h("ul", { class: "notes" }, failure) : muted("Checking…");
  if (!error && !data.findings.length && !data.unchecked.length) return h("p", {}, status("good", "No findings"));
  const reasons = [...new Set(data.unchecked.map((gap) => gap.reason))];
  return h("ul", { class: "notes" }, failure,
    data.findings.map(({ severity, check, summary, action, runbook }) =>
      note(...(severity === "critical" ? ["bad", "Critical"] : ["warn", "Warning"]), h("strong", {}, check), ": ", name(summary),
        muted(name(action), ` See ${runbook}.`))),
    reasons.map((reason) =>
      note("info", "Not checked", name(reason), ` (${data.unchecked.filter((gap) => gap.reason === reason).map((gap) => gap.check).join(", ")})`)));
}

/** `data` is the cluster's status. */
export function safetyNotes(data) {
  const { unavailable, neededMembers, neededZones } = data.safety;
  const loss = (title, noun, needs, show) => (needs.length
    ? note("warn", title, "Writes would stop without ", some(needs.map(({ key, first, groups }) =>
      [h("strong", {}, show(key)), " (", name(first), groups > 1 && ` and ${count(groups - 1)} more`, ")"])), ".")
    : unavailable.length === 0 && note("good", title, `Writes continue if any one ${noun} is lost.`));
  return h("ul", { class: "notes" },
    unavailable.length > 0 && note("bad", "Unavailable", some(unavailable.map(name))),
    loss("Members", "member", neededMembers, (id) => nameOf(data, id)),
    data.members.some((member) => member.zone) && loss("Zones", "zone", neededZones, name),
    data.healing?.left > 0 && healingNotes(data.healing));
}

export function healingNotes({ done, left, copying, bytesLeft, secondsLeft, stalls }) {
  const waiting = stalls.reduce((sum, stall) => sum + stall.keyspaces.length, 0);
  return [
    h("li", { class: "meter info" },
      h("span", {}, badge("info", "Healing"), ` ${count(done)} of ${plural(done + left, "replica")} rebuilt, ${count(copying)} being copied`,
        bytesLeft > 0 && `, ${bytes(bytesLeft)} to go`, ".",
        left > waiting && ` Time left${waiting ? " for those not waiting" : ""}: ${secondsLeft === null ? "not known yet" : `about ${duration(Math.max(2, secondsLeft))}`}.`),
      svg("svg", { viewBox: "0 0 100 1", preserveAspectRatio: "none", "aria-hidden": "true" },
        svg("rect", { class: "track", width: 100, height: 1 }), svg("rect", { width: (100 * done) / (done + left), height: 1 }))),
    stalls.map(({ reason, explanation, keyspaces }) =>
      note(reason === "delay" ? "info" : "warn", `${count(keyspaces.length)} waiting`, some([...new Set(keyspaces)].map(name), 4), `: ${explanation}.`)),
  ];
}
