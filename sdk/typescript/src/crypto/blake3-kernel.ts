/**
 * The compression function of BLAKE3 (specification, 2.2) for four inputs at once, as a WebAssembly module with SIMD.
 * This file writes the module's bytes, so the package holds no binary and needs no second compiler.
 */

export const IV = [0x6a09e667, 0xbb67ae85, 0x3c6ef372, 0xa54ff53a, 0x510e527f, 0x9b05688c, 0x1f83d9ab, 0x5be0cd19];
/** Addresses: the key, and bytes 32 to 63 of the first lane's last output. */
export const [KEY_AT, UPPER_AT] = [0, 32];

export interface Kernel {
  memory: WebAssembly.Memory;
  /**
   * Lane i reads `length` bytes from `from + i * length`, and writes its chaining value to `to + 32 * i`. A short last
   * block must be padded with zeros. `chunk` is the number of the first lane's chunk, or -1 for parents.
   * `lastFlags` are added for the last block.
   */
  compress(from: number, length: number, to: number, chunk: number, flags: number, lastFlags: number): void;
}

type Code = number | Code[];
const PERMUTATION = [2, 6, 3, 10, 7, 0, 4, 13, 1, 11, 12, 5, 9, 14, 15, 8];
const LANES = [0, 1, 2, 3];
// Parameters, further integers, and then the vectors.
const [FROM, LENGTH, TO, CHUNK, FLAGS, LAST_FLAGS, LEFT, IS_CHUNK, POINTERS] = [0, 1, 2, 3, 4, 5, 6, 7, 8];
const [STATE, MESSAGE, CHAINED, COUNTER, SPARE] = [12, 28, 44, 52, 53];
const [LOOP, END, BRANCH_IF, SELECT, EQUAL, ABOVE] = [[0x03, 0x40], 0x0b, 0x0d, 0x1b, 0x46, 0x4a];
const [PLUS, MINUS, TIMES, AND, OR] = [0x6a, 0x6b, 0x6c, 0x71, 0x72];

const unsigned = (n: number): number[] => (n < 128 ? [n] : [(n & 127) | 128, ...unsigned(n >>> 7)]);
const signed = (n: number): number[] => (n >= -64 && n < 64 ? [n & 127] : [(n & 127) | 128, ...signed(n >> 7)]);
const flat = (code: Code): number[] => ([code] as number[]).flat(Infinity);
const sized = (...code: Code[]): Code => [unsigned(flat(code).length), code];
const each = (length: number, write: (at: number) => Code): Code => Array.from({ length }, (_, at) => write(at));

const get = (local: number): Code => [0x20, local];
const set = (local: number, ...value: Code[]): Code => [value, 0x21, local];
const constant = (n: number): Code => [0x41, signed(n | 0)];
const simd = (operation: number): Code => [0xfd, unsigned(operation)];
const [LOAD_ALL, SPLAT, SET_LANE, LOAD_LANE, STORE_LANE] = [0x09, 0x11, 0x1c, 0x56, 0x5a].map(simd);
const [EITHER, XOR, SHIFT_LEFT, SHIFT_RIGHT, ADD] = [0x50, 0x51, 0xab, 0xad, 0xae].map(simd);
const offset = (bytes: number): Code => [2, unsigned(bytes)];

const rotated = (target: number, other: number, bits: number): Code => [
  set(SPARE, get(target), get(other), XOR),
  set(target, get(SPARE), constant(bits), SHIFT_RIGHT, get(SPARE), constant(32 - bits), SHIFT_LEFT, EITHER),
];

/** Half of the function G, on a column (`slant` 0) or a diagonal (1). */
function mix(column: number, slant: number, word: number, [first, second]: number[]): Code {
  const [a, b, c, d] = LANES.map((row) => STATE + 4 * row + ((column + slant * row) % 4));
  return [
    set(a, get(a), get(MESSAGE + word), ADD, get(b), ADD),
    rotated(d, a, first),
    set(c, get(c), get(d), ADD),
    rotated(b, c, second),
  ];
}

function round(number: number): Code {
  const word = (at: number, turns = number): number => (turns ? word(PERMUTATION[at], turns - 1) : at);
  return each(8, (g) => [mix(g % 4, g >> 2, word(2 * g), [16, 12]), mix(g % 4, g >> 2, word(2 * g + 1), [8, 7])]);
}

function block(): Code {
  const goesOn = [get(LEFT), constant(64), ABOVE];
  const chunkStart = [get(LEFT), get(LENGTH), EQUAL, get(IS_CHUNK), AND];
  const loaded = (word: number, lane: number): Code =>
    lane
      ? [get(POINTERS + lane), loaded(word, lane - 1), LOAD_LANE, offset(4 * word), lane]
      : [get(POINTERS), LOAD_ALL, offset(4 * word)];
  return [
    each(16, (word) => set(MESSAGE + word, loaded(word, 3))),
    each(8, (word) => set(CHAINED + word, get(STATE + word))),
    each(4, (word) => set(STATE + 8 + word, constant(IV[word]), SPLAT)),
    set(STATE + 12, get(COUNTER)),
    set(STATE + 13, constant(0), SPLAT),
    set(STATE + 14, constant(64), get(LEFT), goesOn, SELECT, SPLAT),
    set(STATE + 15, constant(0), get(LAST_FLAGS), goesOn, SELECT, get(FLAGS), OR, chunkStart, OR, SPLAT),
    each(7, round),
    each(8, (word) => set(STATE + word, get(STATE + word), get(STATE + 8 + word), XOR)),
    each(4, (lane) => set(POINTERS + lane, get(POINTERS + lane), constant(64), PLUS)),
    set(LEFT, get(LEFT), constant(64), MINUS),
  ];
}

function compress(): Code {
  const upper = (word: number) => [get(STATE + 8 + word), get(CHAINED + word), XOR];
  return [
    set(LEFT, get(LENGTH)),
    set(IS_CHUNK, get(CHUNK), constant(-1), ABOVE),
    each(4, (lane) => set(POINTERS + lane, get(FROM), get(LENGTH), constant(lane), TIMES, PLUS)),
    each(4, (lane) =>
      set(COUNTER, get(COUNTER), get(CHUNK), constant(lane), PLUS, get(IS_CHUNK), TIMES, SET_LANE, lane),
    ),
    each(8, (word) => set(STATE + word, constant(KEY_AT), LOAD_ALL, offset(4 * word))),
    [LOOP, block(), get(LEFT), constant(0), ABOVE, BRANCH_IF, 0, END],
    each(32, (at) => [get(TO), get(STATE + (at % 8)), STORE_LANE, offset(4 * at), at >> 3]),
    each(8, (word) => [constant(UPPER_AT), upper(word), STORE_LANE, offset(4 * word), 0]),
    END,
  ];
}

/** Throws where WebAssembly or its SIMD is missing or forbidden. */
export function newKernel(): Kernel {
  const [I32, V128] = [0x7f, 0x7b];
  const name = (text: string) => sized([...text].map((letter) => letter.charCodeAt(0)));
  const module = flat([
    [0x00, 0x61, 0x73, 0x6d, 1, 0, 0, 0],
    [1, sized(1, 0x60, sized(Array(LEFT).fill(I32)), 0)], // types
    [3, sized(1, 0)], // functions
    [5, sized(1, 0, 2)], // memory
    [7, sized(2, name("memory"), 2, 0, name("compress"), 0, 0)], // exports
    [10, sized(1, sized(2, STATE - LEFT, I32, SPARE + 1 - STATE, V128, compress()))], // code
  ]);
  return new WebAssembly.Instance(new WebAssembly.Module(Uint8Array.from(module))).exports as unknown as Kernel;
}
