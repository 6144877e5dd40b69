/** Bytes and texts, and how values are compared. */
import { bytesToHex, hexToBytes } from "@noble/hashes/utils.js";
import { InvalidField } from "../generated/errors.js";

export type Bytes = Uint8Array;
export const NONE: Bytes = new Uint8Array();
export const MIB = 1 << 20;
const NUMBER = new DataView(new ArrayBuffer(8));
const ENCODER = new TextEncoder();
const DECODER = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

export const hex = (data: Bytes): string => bytesToHex(data);
export const short = (id: Bytes): string => hex(id).slice(0, 16);
export const utf8 = (text: string): Bytes => ENCODER.encode(text);
/** Throws TypeError for bytes that are not UTF-8. */
export const textOf = (data: Bytes): string => DECODER.decode(data);

export function idOf(text: string, field: string): Bytes {
  if (/^[0-9a-f]{64}$/.test(text)) return hexToBytes(text);
  throw new InvalidField("not an id", { field, limit: "64 characters of 0-9a-f", fix: "give the whole id" });
}

export function joined(parts: readonly Bytes[]): Bytes {
  const whole = new Uint8Array(parts.reduce((size, part) => size + part.length, 0));
  let at = 0;
  for (const part of parts) {
    whole.set(part, at);
    at += part.length;
  }
  return whole;
}

export function eightBytes(number: number | bigint): Bytes {
  NUMBER.setBigUint64(0, BigInt(number));
  return new Uint8Array(NUMBER.buffer).slice();
}

/** Bytes in their order, and texts by code points. JavaScript's own order of texts is another one. */
export function compare(one: Bytes | string, other: Bytes | string): number {
  const [left, right] = [one, other].map((item) => (typeof item === "string" ? utf8(item) : item));
  const at = left.findIndex((byte, place) => byte !== right[place]);
  return at < 0 || at >= right.length ? left.length - right.length : left[at] - right[at];
}

export const isSortedSet = (items: readonly (Bytes | string)[]): boolean =>
  items.every((item, at) => !at || compare(items[at - 1], item) < 0);
export const distinct = <T>(items: readonly T[]): T[] => [...new Set(items)];
export const allDiffer = (items: readonly string[]): boolean => distinct(items).length === items.length;
export const among = (ids: readonly Bytes[], id: Bytes): boolean => ids.some((each) => same(each, id));

/** Deep equality of public data. It does not take constant time. */
export function same<T>(one: T, other: T): boolean {
  if (typeof one !== "object" || typeof other !== "object" || !one || !other) return one === other;
  if (one instanceof Uint8Array) return other instanceof Uint8Array && !compare(one, other);
  const keys = Object.keys(one) as (keyof T)[];
  return keys.length === Object.keys(other).length && keys.every((key) => same(one[key], other[key]));
}
