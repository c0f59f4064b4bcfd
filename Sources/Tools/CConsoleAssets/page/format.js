// Numbers and times as text. Times are in UTC, like those of spinectl and the logs.

import { h } from "./dom.js";

const whole = new Intl.NumberFormat("en-GB");
const rounded = new Intl.NumberFormat("en-GB", { maximumSignificantDigits: 3 });
const short = new Intl.NumberFormat("en-US", { notation: "compact", maximumSignificantDigits: 3 });

export const count = (number) => whole.format(number);
export const approximate = (number) => rounded.format(number);
export const compact = (number) => short.format(number);
export const plural = (number, noun, nouns = `${noun}s`) => `${count(number)} ${number === 1 ? noun : nouns}`;

export function bytes(number) {
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  const power = Math.min(units.length - 1, Math.floor(Math.log2(Math.max(1, number)) / 10));
  return `${power ? approximate(number / 1024 ** power) : count(number)} ${units[power]}`;
}

export function duration(seconds) {
  const [size, unit] = [[86400, "d"], [3600, "h"], [60, "min"]].find(([size]) => seconds >= 2 * size) ?? [1, "s"];
  return `${count(Math.max(0, Math.floor(seconds / size)))} ${unit}`;
}

/** `moment` is milliseconds since 1970, or a FHIR instant. */
export function time(moment) {
  const date = new Date(moment ?? NaN);
  if (Number.isNaN(date.getTime())) return "";
  const text = date.toISOString();
  return h("time", { datetime: text }, text.slice(0, 19).replace("T", " "));
}

export const clock = (moment) => `${new Date(moment).toISOString().slice(11, 19)} UTC`;
export const moment = (milliseconds) => new Date(milliseconds).toISOString().slice(0, 19).replace("T", " ");

/** A key in base64 as text. A backslash is doubled, and bytes that are invisible or not UTF-8 become \xNN. */
export function keyText(base64) {
  const key = Uint8Array.from(atob(base64), (character) => character.charCodeAt(0));
  const escaped = (bytes) => [...bytes].map((byte) => `\\x${byte.toString(16).padStart(2, "0")}`).join("");
  const text = new TextDecoder("utf-8", { ignoreBOM: true }).decode(key);
  if (text.includes("\ufffd")) {
    return [...key].map((byte) => (byte === 0x5c ? "\\\\" : byte >= 0x20 && byte < 0x7f ? String.fromCharCode(byte) : escaped([byte]))).join("");
  }
  return text.replace(/\\|(?! )[\p{C}\p{Z}]/gu, (found) => (found === "\\" ? "\\\\" : escaped(new TextEncoder().encode(found))));
}
