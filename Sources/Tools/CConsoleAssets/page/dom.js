// Builds and updates the DOM. Strings only ever become text nodes, so data is never parsed as markup.

export const byId = (id) => document.getElementById(id);

function fill(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (value !== null && value !== undefined && value !== false) element.setAttribute(name, value);
  }
  for (const child of children.flat(Infinity)) {
    if (child !== null && child !== undefined && child !== false) element.append(child);
  }
  return element;
}

/** An element. Children may be nodes, strings, arrays of them, or null and false for nothing. */
export const h = (tag, attributes = {}, ...children) => fill(document.createElement(tag), attributes, children);

export const svg = (tag, attributes = {}, ...children) =>
  fill(document.createElementNS("http://www.w3.org/2000/svg", tag), attributes, children);

/** A name from outside, isolated so that right-to-left text in it cannot reorder its surroundings. */
export const name = (text) => h("bdi", {}, text);

/**
 * Gives `container` these children, changing only what differs, so that focus and selection survive a refresh.
 * An element with `data-key` keeps the focus even if it moves. The children must have no event listeners.
 */
export function update(container, ...children) {
  const key = container.contains(document.activeElement) ? document.activeElement.dataset.key : undefined;
  patch(container, h("div", {}, children));
  if (key !== undefined && document.activeElement.dataset.key !== key) {
    [...container.querySelectorAll("[data-key]")].find((element) => element.dataset.key === key)?.focus();
  }
}

function patch(target, model) {
  const wanted = [...model.childNodes];
  wanted.forEach((node, index) => {
    const present = target.childNodes[index];
    if (!present) {
      target.append(node);
    } else if (present.nodeName !== node.nodeName || present.dataset?.key !== node.dataset?.key) {
      present.replaceWith(node);
    } else if (node.nodeType === Node.TEXT_NODE) {
      if (present.data !== node.data) present.data = node.data;
    } else {
      for (const old of present.getAttributeNames()) if (!node.hasAttribute(old)) present.removeAttribute(old);
      for (const { name, value } of node.attributes) if (present.getAttribute(name) !== value) present.setAttribute(name, value);
      patch(present, node);
    }
  });
  while (target.childNodes.length > wanted.length) target.lastChild.remove();
}

const SYMBOLS = { good: "✓", warn: "▲", bad: "✕" };
const symbol = (tone) => SYMBOLS[tone] && h("span", { "aria-hidden": "true" }, `${SYMBOLS[tone]} `);

/** `tone` is good, warn, bad or info. */
export const badge = (tone, text) => h("span", { class: `badge ${tone}` }, symbol(tone), text);
export const status = (tone, text) => h("span", { class: `status ${tone}` }, symbol(tone), text);
export const notice = (tone, title, ...details) =>
  h("div", { class: `notice ${tone}` }, h("strong", {}, status(tone, title)), details.map((text) => text && h("p", {}, text)));
export const muted = (...text) => h("p", { class: "muted" }, text);

/** `pairs` are [term, description]. */
export const facts = (pairs) =>
  h("dl", { class: "facts" }, pairs.map(([term, value]) => h("div", {}, h("dt", {}, term), h("dd", {}, value))));

export const tiles = (pairs) =>
  h("dl", { class: "tiles" }, pairs.map(([term, value]) => h("div", { class: "panel" }, h("dt", {}, term), h("dd", {}, value))));

/** A heading is a node or a string. A string that starts with # marks a column of numbers. */
export function table(caption, headings, rows, kind) {
  const classes = headings.map((heading) => (heading.startsWith?.("#") ? "number" : null));
  return h("div", { class: "scroll" },
    h("table", { class: kind },
      h("caption", { class: "hidden-text" }, caption),
      h("thead", {}, h("tr", {}, headings.map((text, at) => h("th", { scope: "col", class: classes[at] }, classes[at] ? text.slice(1) : text)))),
      h("tbody", {}, rows.map((cells) => h("tr", {}, cells.map((cell, at) => h("td", { class: classes[at] }, cell)))))));
}
