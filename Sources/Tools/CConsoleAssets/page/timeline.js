// Draws the times that the backups can restore, and the changes that were archived over time.

import { h, muted, svg, table } from "./dom.js";
import { count, duration, moment, plural, time } from "./format.js";
import { ceiling, chart } from "./plot.js";

const PERIODS_LISTED = 10;

const axis = (from, to) => [from, (from + to) / 2, to].map((at) => (to - from > 3_600_000 ? moment(at).slice(5, 16) : moment(at).slice(11)));
const key = (kind, text) => h("span", { class: `swatch ${kind}` }, text);

/** `periods` are {from, through}, and `points` {time, isFull}, both oldest first. Times are in milliseconds. */
export function restorable(periods, points, now) {
  if (periods.length === 0) return muted("Nothing can be restored until the first recovery point is complete.");
  const [from, to] = [periods[0].from, Math.max(now, periods.at(-1).through, periods[0].from + 1000)];
  const across = (at) => Math.max(0, (100 * (at - from)) / (to - from));
  const marks = (isFull, height) => svg("path", { class: "point",
    d: points.filter((point) => point.isFull === isFull).map((point) => `M${across(point.time).toFixed(2)} 100v-${height}`).join("") });
  return [
    h("p", { class: "legend" }, key("span", "Restorable"), key("gap", "Not restorable"), key("full", "Full point"), key("differential", "Differential point")),
    chart(`${plural(periods.length, "restorable period")} from ${moment(from)} through ${moment(periods.at(-1).through)} UTC`, null, axis(from, to), [
      svg("rect", { class: "gap", y: 30, width: 100, height: 70 }),
      periods.map((period) => svg("rect", { class: "span", x: across(period.from), y: 30, width: across(period.through) - across(period.from), height: 70 })),
      marks(false, 35), marks(true, 100)]),
    table("Restorable periods", ["From (UTC)", "Through (UTC)", "#Length"], periods.slice(-PERIODS_LISTED).reverse().map(periodRow)),
    periods.length > PERIODS_LISTED && muted(`The latest ${PERIODS_LISTED} of ${count(periods.length)} periods. `, h("code", {}, "spinectl backup list"), " has the rest."),
  ];
}

/** Rounded inwards, so that both times can be restored. */
function periodRow(period) {
  const [from, through] = [Math.ceil(period.from / 1000), Math.floor(period.through / 1000)];
  return from <= through ? [time(from * 1000), time(through * 1000), duration(through - from)] : [time(period.from), "", "One point"];
}

/** `versions` has the count of each period of `barSeconds`, starting at `from`. */
export function changes({ from, barSeconds, versions }) {
  const peak = Math.max(...versions);
  const top = ceiling(Math.max(2, peak));
  const start = (index) => from + index * barSeconds * 1000;
  const width = 100 / versions.length;
  const description = `${plural(versions.reduce((sum, number) => sum + number, 0), "version")} since ${moment(from)} UTC. `
    + `Each bar is ${duration(barSeconds)}.${peak ? ` The most were ${count(peak)}, from ${moment(start(versions.indexOf(peak)))}.` : ""}`;
  return [
    h("p", {}, description),
    chart(description, top, axis(from, start(versions.length)), versions.map((number, index) => {
      // Few changes must not look like none.
      const height = number && Math.max(1, (100 * number) / top);
      return svg("rect", { class: "changed", x: (index + 0.1) * width, y: 100 - height, width: 0.8 * width, height },
        svg("title", {}, `${plural(number, "version")} from ${moment(start(index))}`));
    })),
  ];
}
