// The explorer's addresses. Browsers keep every address in their history, so a search or an id, which may name a
// patient, is replaced by a random word that only this page can resolve.

const words = new Map();
const targets = new Map();

/** The fragment for `target` in `base`. A version's path or query may be appended. */
export function placeOf(base, target) {
  if (!words.has(target)) {
    const word = `~${crypto.getRandomValues(new BigUint64Array(1))[0].toString(36)}`;
    words.set(target, word);
    targets.set(word, target);
  }
  return `#/${base}/${words.get(target)}`;
}

/** Null for a word of an earlier page or session. A target that the user has typed is returned as it is. */
export function resolve(text) {
  const [, word, rest] = /^(~\w+)(.*)$/.exec(text) ?? [];
  return !word ? text : targets.has(word) ? targets.get(word) + rest : null;
}

export function forgetPlaces() {
  words.clear();
  targets.clear();
}
