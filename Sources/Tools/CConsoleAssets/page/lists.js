// Keeps long lists short, and marks data that could not be refreshed.

import { h, muted, notice } from "./dom.js";
import { clock, count } from "./format.js";

const PAGE_ROWS = 50;

/** The first items with commas between them, and the number of the others. */
export const some = (items, shownMax = 8) => [
  items.slice(0, shownMax).map((item, index) => [index > 0 && ", ", item]),
  items.length > shownMax && ` and ${count(items.length - shownMax)} more`,
];

/** One page of `items`, as `show(items)` draws it, with links to the others. `path` is the view's fragment. */
export function paged(items, wanted, path, show) {
  const pages = Math.ceil(items.length / PAGE_ROWS);
  const page = Math.max(1, Math.min(wanted, pages));
  const [first, end] = [(page - 1) * PAGE_ROWS, Math.min(page * PAGE_ROWS, items.length)];
  const link = (target, text) => h("a", { href: `${path}?page=${target}`, "data-key": text }, text);
  return [
    show(items.slice(first, end)),
    pages > 1 && h("nav", { class: "pages", "aria-label": "Pages" },
      h("span", { class: "muted", role: "status" }, `${count(first + 1)} to ${count(end)} of ${count(items.length)}`),
      page > 1 && link(page - 1, "Previous page"), page < pages && link(page + 1, "Next page")),
  ];
}

/** What `show(data)` makes of one of the monitor's sources, after a notice if its last request failed. */
export function loaded({ data, at, error }, show, problem = error?.message) {
  return [
    problem && notice("warn", data ? `Stale since ${clock(at)}` : "No data", `${problem}.`),
    data ? show(data) : !problem && muted("Loading…"),
  ];
}
