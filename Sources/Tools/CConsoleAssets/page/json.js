// JSON without loss. JSON.parse would turn the FHIR decimal 1.50 into 1.5, which is a different measurement.
// Objects are Maps, in their written order, and numbers are Decimals.

export class Decimal {
  constructor(text) {
    this.text = text;
  }

  toString() {
    return this.text;
  }
}

const SPACE = /[ \t\r\n]*/y;
const LITERAL = /true|false|null|-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?/y;
/** Above the server's own limit on a resource in a bundle. */
const DEPTH_MAX = 500;

/** Throws a SyntaxError for anything but one JSON value. */
export function parse(text) {
  let at = 0;
  const fail = (what) => {
    throw new SyntaxError(`Invalid JSON: ${what} at offset ${at}`);
  };
  const match = (pattern) => {
    pattern.lastIndex = at;
    const found = pattern.exec(text)?.[0];
    at += found?.length ?? 0;
    return found;
  };
  const take = (character) => {
    match(SPACE);
    return text[at] === character && ++at > 0;
  };
  const expect = (character) => take(character) || fail(`expected ${character}`);

  /** After its opening quote. */
  function string() {
    const start = at - 1;
    while (at < text.length && text[at] !== '"') at += text[at] === "\\" ? 2 : 1;
    return JSON.parse(text.slice(start, ++at));
  }

  function items(end, item) {
    if (take(end)) return;
    do item(); while (take(","));
    expect(end);
  }

  function value(depth) {
    if (depth > DEPTH_MAX) fail(`more than ${DEPTH_MAX} levels`);
    if (take('"')) return string();
    if (take("[")) {
      const array = [];
      items("]", () => array.push(value(depth + 1)));
      return array;
    }
    if (take("{")) {
      const object = new Map();
      items("}", () => {
        expect('"');
        const name = string();
        expect(":");
        object.set(name, value(depth + 1));
      });
      return object;
    }
    const literal = match(LITERAL) ?? fail("expected a value");
    return /^[tfn]/.test(literal) ? JSON.parse(literal) : new Decimal(literal);
  }

  const result = value(0);
  match(SPACE);
  return at === text.length ? result : fail("text after the value");
}

/** The value at a path of member names and indexes; undefined if there is none. */
export const get = (value, ...path) =>
  path.reduce((found, step) => (found instanceof Map ? found.get(step) : Array.isArray(found) ? found[step] : undefined), value);

/** The array at a path; empty if there is none. */
export function list(value, ...path) {
  const found = get(value, ...path);
  return Array.isArray(found) ? found : [];
}

/** Escapes the characters that are invisible or reorder text, too. */
const quoted = (text) =>
  JSON.stringify(text).replace(/[\u061c\u200b\u200e\u200f\u2028-\u202e\u2066-\u2069\ufeff]/g,
    (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`);

/** Calls `emit(text, kind, member, value)` for each piece of the indented text. `kind` is name, string, literal or undefined. */
export function write(value, emit, indent = "\n", member = undefined) {
  const isObject = value instanceof Map;
  if (typeof value === "string") return emit(quoted(value), "string", member, value);
  if (!isObject && !Array.isArray(value)) return emit(String(value), "literal");
  let separator = "";
  emit(isObject ? "{" : "[");
  for (const [key, item] of value.entries()) {
    emit(`${separator}${indent}  `);
    if (isObject) emit(`${quoted(key)}: `, "name");
    write(item, emit, `${indent}  `, key);
    separator = ",";
  }
  emit((separator && indent) + (isObject ? "}" : "]"));
}

export function stringify(value) {
  const pieces = [];
  write(value, (text) => pieces.push(text));
  return pieces.join("");
}
