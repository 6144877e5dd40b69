/**
 * Content is sealed with AES-256-GCM in chunks. Keys are wrapped with HPKE (RFC 9180, base mode) over X-Wing,
 * HKDF-SHA-256 and AES-256-GCM (protocol R1, R2).
 */
import { expand, extract, hkdf } from "@noble/hashes/hkdf.js";
import { sha256 } from "@noble/hashes/sha2.js";
import { ml_kem768_x25519 as xwing } from "@noble/post-quantum/hybrid.js";
import { BadSeal, UnsupportedMachine } from "../generated/errors.js";
import { type Bytes, NONE, eightBytes, joined, utf8 } from "../model/bytes.js";
import { digest } from "./digests.js";

const [CHUNK_BYTES, TAG_BYTES, CAPSULE_BYTES] = [65536, 16, 1120];
const CHUNKS_AT_ONCE = 16;
const WRAPPED_KEY_BYTES = CAPSULE_BYTES + 32 + TAG_BYTES;
const SUITE = joined([utf8("HPKE-v1HPKE"), Uint8Array.of(0x64, 0x7a, 0, 1, 0, 2)]);
type Direction = "encrypt" | "decrypt";

/** The key of the tags of result and log. It opens nothing. */
export const outKey = (contentKey: Bytes): Bytes => hkdf(sha256, contentKey, undefined, utf8("quorate v1 out"), 32);
export const sealedBytes = (plainBytes: number): number =>
  plainBytes + TAG_BYTES * Math.max(1, Math.ceil(plainBytes / CHUNK_BYTES));
export const sealPublic = (seed: Bytes): Bytes => xwing.keygen(seed).publicKey;

export async function cipher(direction: Direction, key: Bytes, additionalData: Bytes) {
  if (!crypto.subtle)
    throw new UnsupportedMachine("this page has no WebCrypto", { fix: "serve it over HTTPS or from localhost" });
  const loaded = await crypto.subtle.importKey("raw", key as BufferSource, "AES-GCM", false, [direction]);
  return async (iv: Bytes, data: Bytes): Promise<Bytes> => {
    const how = { name: "AES-GCM", iv, additionalData } as AesGcmParams;
    try {
      return new Uint8Array(await crypto.subtle[direction](how, loaded, data as BufferSource));
    } catch (fault) {
      throw direction === "encrypt"
        ? fault
        : new BadSeal("does not open with this key for this use", { field: "ciphertext" });
    }
  };
}

/** The nonce has the number of the chunk and marks the last one, so that no chunk can be moved or dropped. */
export async function inChunks(direction: Direction, key: Bytes, data: Bytes, associated: Bytes): Promise<Bytes> {
  const [taken, growth] = direction === "encrypt" ? [CHUNK_BYTES, TAG_BYTES] : [CHUNK_BYTES + TAG_BYTES, -TAG_BYTES];
  const count = Math.max(1, Math.ceil(data.length / taken));
  // An empty chunk after full ones would be a second form of the same content.
  if (data.length - (count - 1) * taken + growth < (count > 1 ? 1 : 0))
    throw new BadSeal("cut short", { field: "ciphertext" });
  const [run, whole] = [await cipher(direction, key, associated), new Uint8Array(data.length + count * growth)];
  const lane = async (_: unknown, first: number) => {
    for (let at = first; at < count; at += CHUNKS_AT_ONCE) {
      const nonce = Uint8Array.of(0, 0, 0, ...eightBytes(at), Number(at === count - 1));
      whole.set(await run(nonce, data.subarray(at * taken, (at + 1) * taken)), at * (taken + growth));
    }
  };
  await Promise.all(Array.from({ length: CHUNKS_AT_ONCE }, lane));
  return whole;
}

async function underSchedule(direction: Direction, shared: Bytes, info: Bytes, data: Bytes): Promise<Bytes> {
  const extracted = (salt: Bytes, label: string, input: Bytes) =>
    extract(sha256, joined([SUITE, utf8(label), input]), salt);
  const context = joined([Uint8Array.of(0), extracted(NONE, "psk_id_hash", NONE), extracted(NONE, "info_hash", info)]);
  const secret = extracted(shared, "secret", NONE);
  const expanded = (label: string, size: number) =>
    expand(sha256, secret, joined([Uint8Array.of(0, size), SUITE, utf8(label), context]), size);
  return (await cipher(direction, expanded("key", 32), NONE))(expanded("base_nonce", 12), data);
}

function agreeing<T>(field: string, agree: () => T): T {
  try {
    return agree();
  } catch {
    throw new BadSeal("no key can be agreed with it", { field });
  }
}

export async function wrap(recipient: Bytes, secret: Bytes, info: Bytes): Promise<Bytes> {
  const { cipherText, sharedSecret } = agreeing("seal key", () => xwing.encapsulate(recipient));
  return joined([cipherText, await underSchedule("encrypt", sharedSecret, info, secret)]);
}

export async function unwrap(seed: Bytes, wrapped: Bytes, info: Bytes): Promise<Bytes> {
  const shared = agreeing("wrap", () => xwing.decapsulate(wrapped.subarray(0, CAPSULE_BYTES), seed));
  return underSchedule("decrypt", shared, info, wrapped.subarray(CAPSULE_BYTES));
}

/** Opens a result or a log: a wrapped key, followed by the chunks. */
export async function openFrom(seed: Bytes, sealed: Bytes, info: Bytes): Promise<Bytes> {
  if (sealed.length < WRAPPED_KEY_BYTES) throw new BadSeal("cut short", { field: "ciphertext" });
  const key = await unwrap(seed, sealed.subarray(0, WRAPPED_KEY_BYTES), info);
  return inChunks("decrypt", key, sealed.subarray(WRAPPED_KEY_BYTES), digest("sealed to", info));
}
