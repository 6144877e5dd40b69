/** Digests, each with a domain. The length of each part comes before it. */
import { type Bytes, eightBytes, utf8 } from "../model/bytes.js";
import { type Value, encode } from "../model/codec.js";
import { blake3 } from "./blake3.js";

export type Draw = (size: number) => Bytes;
export const random: Draw = (size) => crypto.getRandomValues(new Uint8Array(size));

export const framed = (parts: readonly Bytes[]): Bytes[] => parts.flatMap((part) => [eightBytes(part.length), part]);
export const xof = (domain: string, size: number, ...parts: Bytes[]): Bytes =>
  blake3(framed(parts), size, { context: utf8(`quorate v1 ${domain}`) });
export const digest = (domain: string, ...parts: Bytes[]): Bytes => xof(domain, 32, ...parts);
export const keyed = (key: Bytes, domain: string, ...parts: Bytes[]): Bytes =>
  blake3(framed([utf8(domain), ...parts]), 32, { key });

/** For a key bundle, this is its id. Release 0.1.0 wrote a bundle without its last two entries, of 22 bytes. */
export function valueDigest(value: Value): Bytes {
  const data = encode(value);
  const isDateless = value.type === "key_bundle" && value.dateless && !value.created_ms;
  return digest(value.type, isDateless ? Uint8Array.of(0xa5, ...data.subarray(1, -22)) : data);
}

export const blobDigest = (data: Bytes): Bytes => blake3([data]);
