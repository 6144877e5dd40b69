/** The values of a receipt file count, and not how an editor or `jq` has spelled them (docs/spec/values.md). */
import type { Bytes } from "../model/bytes.js";
import { betweenStrings } from "../model/json.js";

const FORMAT_FIRST = /^\s*\{\s*"format"\s*:\s*"([ \w]*)"/;
const POWER = /([\s:,[]-?[1-9])(?:\.(\d{1,10}))?[eE]\+(1\d)(?=[\s,\]}])/g;

/** The text, with all digits for a round integer that was shortened to 1.5e+17. Throws if it is no Unicode. */
export function readableJson(file: string | Bytes): string {
  const text = (typeof file === "string" ? file : decoded(file)).replace(/^\ufeff/, "");
  if (text.search(POWER) < 0) return text;
  return betweenStrings(text, (between) =>
    between.replace(POWER, (_, first, rest = "", power) => first + rest.padEnd(Number(power), "0")),
  );
}

function decoded(file: Bytes): string {
  const [first, second] = file;
  const encoding = first === 0xfe || first === 0 ? "utf-16be" : first === 0xff || second === 0 ? "utf-16le" : "utf-8";
  return new TextDecoder(encoding, { fatal: true, ignoreBOM: true }).decode(file);
}

/** Empty if the file names none. One that begins with its format tells it even if the rest is damaged. */
export function formatIn(file: string | Bytes): string {
  try {
    const text = readableJson(file);
    const format = FORMAT_FIRST.exec(text)?.[1] ?? JSON.parse(text).format;
    return typeof format === "string" ? format : "";
  } catch {
    return "";
  }
}

/** For valid JSON. JSON.parse hides a repeated key, so the keys are counted too. */
export function hasSameValues(text: string, written: string): boolean {
  const [given, due] = [text, written].map((json) => {
    let keys = 0;
    const exact = betweenStrings(json, (between) => {
      keys += between.split(":").length - 1;
      return between.replace(/-?\d[\d.eE+-]*/g, '{"digits":"$&"}');
    });
    return { keys, values: JSON.parse(exact) };
  });
  return isEqual(given, due);
}

function isEqual(given: any, due: any): boolean {
  if (!given || !due || typeof given !== "object" || typeof due !== "object") return given === due;
  const keys = Object.keys(due);
  return (
    Array.isArray(given) === Array.isArray(due) &&
    Object.keys(given).length === keys.length &&
    keys.every((key) => isEqual(given[key], due[key]))
  );
}
