// Rates and latencies, from the differences between successive readings of the member's histograms.

import { memberName } from "./cluster.js";
import { badge, byId, update } from "./dom.js";
import { plot } from "./plot.js";

const WINDOW_MIN_MS = 60_000;
const WINDOW_MAX_MS = 300_000;
const APIS = [
  { title: "Key-value", unit: "operations", metric: "spine_kv_operation_duration_seconds" },
  { title: "FHIR", unit: "requests", metric: "spine_fhir_request_duration_seconds" },
];

/** [upper bound, cumulative count] in ascending order, summed over all other labels. */
function buckets(text, metric) {
  const sums = new Map();
  for (const [, bound, count] of text.matchAll(new RegExp(`^${metric}_bucket\\{(?:.*,)?le="([^"]+)".*\\} (\\S+)$`, "gm"))) {
    const upper = bound === "+Inf" ? Infinity : Number(bound);
    sums.set(upper, (sums.get(upper) ?? 0) + Number(count));
  }
  return [...sums].sort(([a], [b]) => a - b);
}

/** Interpolates within a bucket, as Prometheus's histogram_quantile does. null without observations. */
export function quantile(fraction, counts) {
  const rank = fraction * (counts.at(-1)?.[1] ?? 0);
  if (rank === 0) return null;
  const index = counts.findIndex(([, count]) => count >= rank);
  const [[lower, below], [upper, count]] = [counts[index - 1] ?? [0, 0], counts[index]];
  return upper === Infinity ? lower : lower + ((upper - lower) * (rank - below)) / (count - below);
}

export class Traffic {
  /** For each of APIS, points {at, rate, p50, p99}, with latencies in milliseconds. */
  points = APIS.map(() => []);
  hasBackupAlarm = false;
  #last = null;

  /** `text` is in Prometheus's format, and `at` in milliseconds. */
  add(text, at) {
    this.hasBackupAlarm = /^spine_backup_alarm 1$/m.test(text);
    const readings = APIS.map((api) => buckets(text, api.metric));
    this.#last?.readings.forEach((earlier, api) => {
      const before = new Map(earlier);
      const counts = readings[api].map(([bound, count]) => [bound, count - (before.get(bound) ?? 0)]);
      const hasRestarted = counts.length < earlier.length || counts.some(([, count]) => count < 0);
      const [p50, p99] = [0.5, 0.99].map((fraction) => quantile(fraction, counts)).map((seconds) => seconds && seconds * 1000);
      const rate = ((counts.at(-1)?.[1] ?? 0) * 1000) / (at - this.#last.at);
      this.points[api] = this.points[api].filter((point) => at - point.at <= WINDOW_MAX_MS);
      this.points[api].push(hasRestarted ? { at, rate: null, p50: null, p99: null } : { at, rate, p50, p99 });
    });
    this.#last = { at, readings };
  }
}

export function showTraffic(monitor) {
  update(byId("traffic-scope"), monitor.metrics.error && [badge("warn", "Stale"), " "],
    "Only the requests that ", monitor.own ? memberName(monitor.own) : "this member", " serves, since this page was opened.");
  update(byId("traffic"), APIS.map((api, index) => {
    const points = monitor.traffic.points[index];
    const age = points.length ? points.at(-1).at - points[0].at : 0;
    const span = Math.max(WINDOW_MIN_MS, Math.ceil(age / 60_000) * 60_000);
    return [
      plot(`${api.title} ${api.unit}`, "per second", points, span, [{ field: "rate", label: "" }]),
      plot(`${api.title} latency`, "ms", points, span, [{ field: "p50", label: "p50 " }, { field: "p99", label: "p99 " }]),
    ];
  }));
}
