// The differences between two values of json.js, element by element.

import { stringify } from "./json.js";

/** Beyond so many pairs of items, arrays are compared by position instead of being aligned. */
const ALIGNMENT_CELLS_MAX = 1_000_000;

/**
 * Yields {path, before, after} for each element that differs; a side that lacks it is undefined. The order of an
 * object's members does not count, and a number's spelling does. An index is that of `after`, unless the item was removed.
 */
export function* differences(before, after, path = "") {
  if (before instanceof Map && after instanceof Map) {
    for (const name of new Set([...before.keys(), ...after.keys()])) {
      yield* differences(before.get(name), after.get(name), path ? `${path}.${name}` : name);
    }
  } else if (Array.isArray(before) && Array.isArray(after)) {
    let [i, j] = [0, 0];
    for (const [nextI, nextJ] of [...commonItems(before, after), [before.length, after.length]]) {
      // Between two common items, the others are taken for edits of each other.
      for (; i < nextI || j < nextJ; i++, j++) {
        yield* differences(i < nextI ? before[i] : undefined, j < nextJ ? after[j] : undefined, `${path}[${j < nextJ ? j : i}]`);
      }
      [i, j] = [nextI + 1, nextJ + 1];
    }
  } else if (before === undefined || after === undefined ? before !== after : stringify(before) !== stringify(after)) {
    yield { path, before, after };
  }
}

/** The index pairs of a longest common subsequence, so that one inserted item does not change all after it. */
function commonItems(before, after) {
  if (before.length * after.length > ALIGNMENT_CELLS_MAX) return [];
  const [a, b] = [before.map(stringify), after.map(stringify)];
  const lengths = Array.from({ length: a.length + 1 }, () => new Uint16Array(b.length + 1));
  for (let i = a.length - 1; i >= 0; i--) {
    for (let j = b.length - 1; j >= 0; j--) {
      lengths[i][j] = a[i] === b[j] ? lengths[i + 1][j + 1] + 1 : Math.max(lengths[i + 1][j], lengths[i][j + 1]);
    }
  }
  const pairs = [];
  for (let i = 0, j = 0; i < a.length && j < b.length; ) {
    if (a[i] === b[j]) pairs.push([i++, j++]);
    else if (lengths[i + 1][j] >= lengths[i][j + 1]) i++;
    else j++;
  }
  return pairs;
}
