// A line chart of one or two series, with the latest values as text, and the frame that all charts share.

import { h, svg } from "./dom.js";
import { approximate, clock, compact } from "./format.js";

/** The next of 1, 2, 4, 6, 8, 10, 20…, whose halves are round too. */
export function ceiling(value) {
  if (!(value > 0)) return 1;
  const power = 10 ** Math.floor(Math.log10(value));
  return power * ([1, 2, 4, 6, 8].find((step) => step * power >= value) ?? 10);
}

/** `shapes` are drawn in a square of 100, whose upper edge is the value `top`; null for a chart without values. */
export const chart = (description, top, times, shapes) =>
  h("div", { class: top === null ? "chart flat" : "chart", role: "img", "aria-label": description },
    h("div", { class: "y" }, top !== null && [top, top / 2, 0].map((value) => h("span", {}, compact(value)))),
    svg("svg", { viewBox: "0 0 100 100", preserveAspectRatio: "none" },
      top !== null && svg("path", { class: "grid", d: "M0 0H100M0 50H100M0 100H100" }), shapes),
    h("div", { class: "x" }, times.map((text) => h("span", {}, text))));

const across = (index, points) => ((100 * Math.max(0, index)) / (points.length - 1)).toFixed(2);

function line(points, field, top) {
  return points.map((point, index) => {
    if (point[field] === null) return "";
    const place = `${across(index, points)} ${(100 - (100 * point[field]) / top).toFixed(2)}`;
    // A line of no length is drawn as a dot.
    return (points[index - 1]?.[field] ?? null) !== null ? `L${place}` : `M${place}h0`;
  }).join("");
}

function shading(points) {
  return points.map((point, index) => (point.isPartial
    ? (points[index - 1]?.isPartial ? "" : `M${across(index - 1, points)} 100V0`) + (points[index + 1]?.isPartial ? "" : `H${across(index, points)}V100z`)
    : "")).join("");
}

/**
 * `points` are evenly spaced, and at least two. They have `at`, `isPartial` if they lack a member, and each series' `field`, which may be null.
 * A partial value of a series with `isSum` is a lower bound.
 */
export function plot(title, unit, points, series) {
  const peak = Math.max(0, ...series.flatMap(({ field }) => points.map((point) => point[field] ?? 0)));
  const top = ceiling(peak);
  const kind = (index) => (index ? "second" : null);
  const latest = points.at(-1);
  const span = latest.at - points[0].at;
  const times = [1, 0.5, 0].map((share) => clock(latest.at - share * span).slice(0, span < 600_000 ? 8 : 5));
  return h("figure", { class: "panel" },
    h("figcaption", {}, title),
    h("p", { class: "legend" }, series.map(({ field, label, isSum }, index) =>
      h("span", { class: kind(index) }, label, latest[field] === null ? "–"
        : [isSum && latest.isPartial && "≥ ", h("strong", {}, approximate(latest[field])), !(isSum && index) && ` ${unit}`]))),
    chart(`${title} since ${times[0]}: at most ${approximate(peak)} ${unit}`, top, times, [
      svg("path", { class: "partial", d: shading(points) }),
      series.map(({ field }, index) => svg("path", { class: kind(index), d: line(points, field, top) })).reverse(),
    ]));
}
