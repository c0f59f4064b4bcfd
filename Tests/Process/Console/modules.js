// Seeded property tests of the page's JSON parser, diff and arithmetic. browser_test.py runs this as the body of an
// async function in the page. It returns the failures.

const { parse, stringify } = await import("./json.js");
const { differences } = await import("./diff.js");
const { keyText } = await import("./format.js");
const { points } = await import("./traffic.js");
const { healingNotes } = await import("./safety.js");
const { readableQuery, searchTarget } = await import("./search.js");

const failures = [];
const expect = (found, wanted, subject) =>
  JSON.stringify(found) === JSON.stringify(wanted) || failures.push(`${subject}: ${JSON.stringify(found)}`);

let seed = 23;
const below = (bound) => (seed = (seed * 48271) % 2147483647) % bound;
const pick = (items) => items[below(items.length)];
const some = (make) => Array.from({ length: below(4) }, make);
const SCALARS = ["1.50", "1.5", "-0", "1E+400", "0.000", "9007199254740993", "true", "null", '""', '"a \\" \\\\"', '"1.50"', '"é😀\\u202e"'];
const generate = (depth) => pick([
  () => pick(SCALARS),
  () => `[${some(() => generate(depth - 1))}]`,
  () => `{${some((_, index) => `"${["z", "__proto__", "1"][index]}":${generate(depth - 1)}`)}}`,
].slice(0, depth ? 3 : 1))();
const attempt = (read, text) => {
  try {
    return JSON.stringify(read(text));
  } catch (error) {
    return error.name;
  }
};

for (let round = 0; round < 3000; round++) {
  const [text, other] = [generate(4), generate(2)];
  expect(stringify(parse(text)).replace(/\n */g, "").replaceAll('": ', '":'), text, `round trip of ${text}`);
  const at = below(text.length);
  const damaged = text.slice(0, at) + pick([...'"\\,:[]{}0.e- \n', ""]) + text.slice(at + below(2));
  expect(attempt((source) => JSON.parse(stringify(parse(source))), damaged), attempt(JSON.parse, damaged), `parse of ${damaged}`);
  expect([...differences(parse(text), parse(other))].length === 0, text === other, `differences of ${text} and ${other}`);
  const items = some(() => generate(2));
  const place = below(items.length + 1);
  expect([...differences(parse(`[${items}]`), parse(`[${items.toSpliced(place, 0, '"new"')}]`))], [{ path: `[${place}]`, after: "new" }], `insertion in ${items}`);
}
expect(attempt(parse, "[".repeat(100000)), "SyntaxError", "deep nesting");
expect([...differences(parse('{"a":1,"b":2}'), parse('{"b":2,"a":1}'))], [], "the order of members");

for (const typed of ["phone=+44 20", "name=Siân&identifier=https://a/b|1", "name=A%26B", "name=50%", "name=%2541", "a=b=c#d"]) {
  expect(readableQuery(searchTarget("Patient", typed).replace("Patient?", "")), typed, "a typed query");
}

const interval = (members, ...fhir) => ({ end: 0, members, fhir, fhirFailures: 0 });
const traffic = { intervalSeconds: 10, bounds: { fhir: [0.001, 0.002] }, members: [{}, {}],
  intervals: [interval(0), interval(0), interval(2, 0, 500), interval(2), interval(1, 0, 0, 10), interval(0)] };
expect(points(traffic, "fhir").map(({ rate, p50, p99, isPartial }) => [rate, p50?.toFixed(2), p99?.toFixed(2), isPartial]),
  [[50, "1.50", "1.99", false], [0, null, null, false], [1, "2.00", "2.00", true], [null, null, null, true]], "busy, idle, partial and missing");
expect(points({ ...traffic, intervals: Array(360).fill(interval(0)) }, "fhir").length, 2, "the axis of a new cluster");
expect(healingNotes({ done: 6, left: 2, copying: 1, bytesLeft: 2048, secondsLeft: 180, stalls: [] })[0].textContent,
  "Healing 6 of 8 replicas rebuilt, 1 being copied, 2 KiB to go. Time left: about 3 min.", "progress");

// A key's text has only visible characters, and gives back its bytes.
const PIECES = [[0], [0x20], [0x5c], [0x78], [0x34, 0x31], [0xff], [0xc3], [0xc3, 0xa2], [0xe2, 0x80, 0xae], [0xef, 0xbb, 0xbf], [0xef, 0xbf, 0xbd]];
for (let round = 0; round < 3000; round++) {
  const key = some(() => pick(PIECES)).flat();
  const text = keyText(btoa(String.fromCharCode(...key)));
  const read = [...text.matchAll(/\\x(..)|\\?(.)/gu)].flatMap(([, hex, plain]) => (hex ? [parseInt(hex, 16)] : [...new TextEncoder().encode(plain)]));
  expect([read, /\p{C}/u.test(text)], [key, false], `the key ${text}`);
}
return failures.slice(0, 10);
