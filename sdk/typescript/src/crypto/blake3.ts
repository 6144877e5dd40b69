/** BLAKE3 in its three modes: the tree (specification, 2.1) over the kernel. Without a kernel, noble does it slowly. */
import { blake3 as plainBlake3 } from "@noble/hashes/blake3.js";
import { numberToBytesLE } from "@noble/curves/utils.js";
import { type Bytes, joined } from "../model/bytes.js";
import { IV, KEY_AT, type Kernel, UPPER_AT, newKernel } from "./blake3-kernel.js";

const [CHUNK_END, PARENT, ROOT, KEYED, CONTEXT, MATERIAL] = [2, 4, 8, 16, 32, 64];
const [CHUNK, PAGE] = [1024, 65536];
const [WINDOW_AT, WINDOW, VALUES_AT] = [64, 16 * CHUNK, PAGE];
const NO_KEY = joined(IV.map((word) => numberToBytesLE(word, 4)));
let kernel: Kernel | null | undefined;

/** False under a content policy without 'wasm-unsafe-eval'. Results are the same then, but large inputs take long. */
export function hashesQuickly(): boolean {
  try {
    if (kernel === undefined) kernel = newKernel();
  } catch {
    kernel = null;
  }
  return kernel !== null;
}

/** The hash of all `parts` in a row. */
export function blake3(parts: readonly Bytes[], size = 32, mode: { key?: Bytes; context?: Bytes } = {}): Bytes {
  if (size > 64 || (mode.key && mode.key.length !== 32) || !hashesQuickly())
    return plainBlake3(joined(parts), { ...mode, dkLen: size });
  const key = mode.context ? root([mode.context], NO_KEY, CONTEXT).slice(0, 32) : (mode.key ?? NO_KEY);
  return root(parts, key, mode.context ? MATERIAL : mode.key ? KEYED : 0).slice(0, size);
}

function root(parts: readonly Bytes[], key: Bytes, flags: number): Bytes {
  const { compress, memory } = kernel!;
  const total = parts.reduce((size, part) => size + part.length, 0);
  const chunks = Math.max(1, Math.ceil(total / CHUNK));
  const end = VALUES_AT + 32 * (chunks + 8); // idle lanes read and write past the last value
  if (end > memory.buffer.byteLength) memory.grow(Math.ceil((end - memory.buffer.byteLength) / PAGE));
  const heap = new Uint8Array(memory.buffer);
  heap.set(key, KEY_AT);
  hashChunks(heap, parts, flags, chunks === 1 ? CHUNK_END | ROOT : CHUNK_END);
  for (let count = chunks; count > 1; count = Math.ceil(count / 2)) {
    const last = heap.slice(VALUES_AT + 32 * (count - 1), VALUES_AT + 32 * count);
    for (let pair = 0; pair < count >> 1; pair += 4) {
      compress(VALUES_AT + 64 * pair, 64, VALUES_AT + 32 * pair, -1, flags | PARENT, count === 2 ? ROOT : 0);
    }
    if (count % 2) heap.set(last, VALUES_AT + 32 * (count >> 1));
  }
  const output = joined([heap.subarray(VALUES_AT, VALUES_AT + 32), heap.subarray(UPPER_AT, UPPER_AT + 32)]);
  heap.fill(0, 0, WINDOW_AT + Math.min(total, WINDOW)).fill(0, VALUES_AT, end); // keys and plaintext do not stay
  return output;
}

function hashChunks(heap: Bytes, parts: readonly Bytes[], flags: number, lastFlags: number): void {
  let [done, filled] = [0, 0];
  const four = (at: number, length: number) =>
    kernel!.compress(WINDOW_AT + CHUNK * at, length, VALUES_AT + 32 * (done + at), done + at, flags, lastFlags);
  const flush = () => {
    const whole = Math.floor(filled / CHUNK);
    heap.fill(0, WINDOW_AT + filled, WINDOW_AT + filled + 64);
    for (let at = 0; at < whole; at += 4) four(at, CHUNK);
    if (filled % CHUNK || !filled) four(whole, filled % CHUNK);
    [done, filled] = [done + whole, 0];
  };
  for (const part of parts) {
    for (let at = 0; at < part.length;) {
      if (filled === WINDOW) flush();
      const piece = !at && part.length <= WINDOW - filled ? part : part.subarray(at, at + WINDOW - filled);
      heap.set(piece, WINDOW_AT + filled);
      at += piece.length;
      filled += piece.length;
    }
  }
  flush();
}
