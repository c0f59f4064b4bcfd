// The whole cluster's rates and latencies over the last hour, and which members they lack.

import { badge, byId, h, update } from "./dom.js";
import { clock } from "./format.js";
import { loaded, some } from "./lists.js";
import { nameOf } from "./members.js";
import { plot } from "./plot.js";

const ABSENCES = {
  silent: ["bad", "Not responding", "Traffic that this page's member had not collected is missing."],
  otherVersion: ["warn", "Other version", "That version's traffic cannot be collected."],
};

const sum = (counts) => counts.reduce((total, count) => total + count, 0);

/** Interpolates within a bucket, as Prometheus's histogram_quantile does. null without observations. */
function quantile(fraction, counts, bounds) {
  let rank = fraction * sum(counts);
  for (const [index, count] of counts.entries()) {
    const lower = bounds[index - 1] ?? 0;
    if (count > 0 && rank <= count) return lower + (((bounds[index] ?? lower) - lower) * rank) / count;
    rank -= count;
  }
  return null;
}

/** For `api` keyValue or fhir, points {at, isPartial, rate, failures, p50, p99}, with latencies in milliseconds. */
export function points(data, api) {
  // The time axis starts with the first interval that a member has recorded.
  const first = data.intervals.findIndex((interval) => interval.members > 0);
  return data.intervals.slice(first < 0 ? -2 : Math.min(first, data.intervals.length - 2)).map((interval) => {
    const rate = (count) => (interval.members ? count / data.intervalSeconds : null);
    const [p50, p99] = [0.5, 0.99].map((fraction) => quantile(fraction, interval[api], data.bounds[api])).map((seconds) => seconds && seconds * 1000);
    return { at: interval.end, isPartial: interval.members < data.members.length, rate: rate(sum(interval[api])), failures: rate(interval.fhirFailures), p50, p99 };
  });
}

export function showTraffic(monitor) {
  update(byId("traffic"), loaded(monitor.traffic, (data) => {
    const [keyValue, fhir] = [points(data, "keyValue"), points(data, "fhir")];
    const latencies = [{ field: "p50", label: "p50 " }, { field: "p99", label: "p99 " }];
    return [
      h("div", { class: "plots" },
        plot("Key-value operations", "per second", keyValue, [{ field: "rate", label: "", isSum: true }]),
        plot("Key-value latency", "ms", keyValue, latencies),
        plot("FHIR requests", "per second", fhir, [{ field: "rate", label: "", isSum: true }, { field: "failures", label: "5xx ", isSum: true }]),
        plot("FHIR latency", "ms", fhir, latencies)),
      monitor.cluster.data && notes(monitor.cluster.data, data),
    ];
  }));
}

function notes(cluster, data) {
  const note = (tone, title, members, text) => members.length > 0 && h("li", {}, badge(tone, title), " ", some(members), `. ${text}`);
  const started = data.members.filter((member) => member.status === "responded" && member.started > data.intervals[0].end)
    .sort((a, b) => b.started - a.started);
  return h("ul", { id: "traffic-notes", class: "notes" },
    Object.entries(ABSENCES).map(([status, [tone, title, text]]) =>
      note(tone, title, data.members.filter((member) => member.status === status).map((member) => nameOf(cluster, member.id)), text)),
    note("info", "Started or restarted", started.map((member) => [nameOf(cluster, member.id), ` at ${clock(member.started)}`]),
      "A member forgets its traffic when it stops."));
}
