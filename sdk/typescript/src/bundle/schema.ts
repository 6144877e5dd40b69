/** Describes JSON documents by small functions, each of which returns a typed value or names the field at fault. */
import { BadBundle } from "../generated/errors.js";
import type { Bytes } from "../model/bytes.js";
import { OF_FILES } from "../model/json.js";
import { type Json, readJson } from "./strict-json.js";

export type Schema<T> = (value: Json | undefined, place: string) => T;
export type TypeOf<S> = S extends Schema<infer T> ? T : never;

export function refuse(place: string, expected: string): never {
  throw new BadBundle(`expected ${expected}`, { field: place });
}

/** Python counts code points. */
const lengthOf = (value: string) => value.replace(/[\udc00-\udfff]/g, "").length;

export const text =
  (lengthMax = Infinity): Schema<string> =>
  (value, place) => {
    if (typeof value !== "string") refuse(place, "a string");
    return lengthOf(value) <= lengthMax ? value : refuse(place, `at most ${lengthMax} characters`);
  };

export const matching =
  (pattern: RegExp, expected: string): Schema<string> =>
  (value, place) =>
    typeof value === "string" && pattern.test(value) ? value : refuse(place, expected);

export const oneOf =
  <const T extends string>(...words: T[]): Schema<T> =>
  (value, place) =>
    words.includes(value as T) ? (value as T) : refuse(place, words.map((word) => `"${word}"`).join(" or "));

export const integer =
  (least: bigint, most = 2n ** 63n - 1n): Schema<bigint> =>
  (value, place) =>
    typeof value === "bigint" && value >= least && value <= most
      ? value
      : refuse(place, `an integer from ${least} to ${most}`);

export const boolean: Schema<boolean> = (value, place) =>
  typeof value === "boolean" ? value : refuse(place, "true or false");

export const base64: Schema<Bytes> = (value, place) =>
  typeof value === "string" && value.length % 4 === 0 && /^[A-Za-z0-9+/]*={0,2}$/.test(value)
    ? OF_FILES.read(value)
    : refuse(place, "base64");

export const orNull =
  <T>(schema: Schema<T>): Schema<T | null> =>
  (value, place) =>
    value === null ? null : schema(value, place);

/** A field that may be left out. */
export const orDefault =
  <T>(schema: Schema<T>, otherwise: T): Schema<T> =>
  (value, place) =>
    value === undefined ? otherwise : schema(value, place);

export const list =
  <T>(item: Schema<T>, lengthMax = Infinity, lengthMin = 0): Schema<T[]> =>
  (value, place) => {
    if (!Array.isArray(value)) refuse(place, "an array");
    if (value.length < lengthMin || value.length > lengthMax) refuse(place, `${lengthMin} to ${lengthMax} items`);
    return value.map((each, index) => item(each, `${place}[${index}]`));
  };

/** All fields without a default are required, and no others are allowed. */
export const object =
  <F extends Record<string, Schema<unknown>>>(fields: F): Schema<{ readonly [K in keyof F]: TypeOf<F[K]> }> =>
  (value, place) => {
    if (!(value instanceof Map)) refuse(place, "an object");
    const unknown = [...value.keys()].find((key) => !Object.hasOwn(fields, key));
    if (unknown !== undefined) throw new BadBundle(`unknown key "${unknown.slice(0, 60)}"`, { field: place });
    const read = ([key, schema]: [string, Schema<unknown>]) => [key, schema(value.get(key), `${place}: ${key}`)];
    return Object.fromEntries(Object.entries(fields).map(read));
  };

export const decodeDocument = <T>(data: Bytes, schema: Schema<T>, name: string): T =>
  schema(readJson(data, name), name);
