// A line chart of one or two series, with the latest values as text.

import { h, svg } from "./dom.js";
import { approximate } from "./format.js";

/** Points further apart are not joined: readings are missing between them. */
const GAP_MS = 10_000;

/** The next of 1, 2, 4, 6, 8, 10, 20…, whose halves are round too. */
function ceiling(value) {
  if (!(value > 0)) return 1;
  const power = 10 ** Math.floor(Math.log10(value));
  return power * ([1, 2, 4, 6, 8].find((step) => step * power >= value) ?? 10);
}

function path(points, field, span, top) {
  return points.map((point, index) => {
    if (point[field] === null) return "";
    const previous = points[index - 1];
    const place = `${(100 - (100 * (points.at(-1).at - point.at)) / span).toFixed(2)} ${(100 - (100 * point[field]) / top).toFixed(2)}`;
    // A line of no length is drawn as a dot.
    return previous && previous[field] !== null && point.at - previous.at < GAP_MS ? `L${place}` : `M${place}h0`;
  }).join("");
}

/** `points` have `at` and each series' `field`, which may be null. `span` is the chart's width in milliseconds. */
export function plot(title, unit, points, span, series) {
  const peak = Math.max(0, ...series.flatMap(({ field }) => points.map((point) => point[field] ?? 0)));
  const top = ceiling(peak);
  const kind = (index) => (index ? "second" : null);
  const latest = (field) => points.at(-1)?.[field] ?? null;
  const minutes = `${span / 60_000} min`;
  return h("figure", { class: "panel" },
    h("figcaption", {}, title),
    h("p", { class: "legend" }, series.map(({ field, label }, index) =>
      h("span", { class: kind(index) }, label, latest(field) === null ? "–" : [h("strong", {}, approximate(latest(field))), ` ${unit}`]))),
    h("div", { class: "chart", role: "img", "aria-label": `${title} in the last ${minutes}: at most ${approximate(peak)} ${unit}` },
      h("div", { class: "y" }, [top, top / 2, 0].map((value) => h("span", {}, approximate(value)))),
      svg("svg", { viewBox: "0 0 100 100", preserveAspectRatio: "none" },
        svg("path", { class: "grid", d: "M0 0H100M0 50H100M0 100H100" }),
        series.map(({ field }, index) => svg("path", { class: kind(index), d: path(points, field, span, top) }))),
      h("div", { class: "x" }, h("span", {}, `−${minutes}`), h("span", {}, "latest"))));
}
