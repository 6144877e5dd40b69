/** What a program says about itself. This reads only as much as a job names; providers check all of it. */
import { bytesToNumberLE } from "@noble/curves/utils.js";
import { blobDigest } from "../crypto/digests.js";
import { BadContract, ForbiddenImport, MalformedModule, MissingEntry, NotWasm } from "../generated/errors.js";
import { CALL_NEEDS } from "../generated/programs.js";
import type { Contract, FunctionSignature, Program } from "../generated/values.js";
import { type Bytes, compare, hex, same, utf8 } from "../model/bytes.js";
import { decode } from "../model/codec.js";

const [CUSTOM, IMPORTS, EXPORTS, FUNCTION] = [0, 2, 7, 0];
export const GIVEN = ["clock", "environment", "files", "random"] as const;

class Cursor {
  constructor(public rest: Bytes) {}

  take(size: number): Bytes {
    if (!(size <= this.rest.length))
      throw new MalformedModule("it ends too early", { field: "program", fix: "build it again, or copy it again" });
    const taken = this.rest.subarray(0, size);
    this.rest = this.rest.subarray(size);
    return taken;
  }

  fixed(size: number): bigint {
    return bytesToNumberLE(this.take(size));
  }

  /** LEB128. Counts and lengths in a contract's binary are single bytes below 128, so this reads them too. */
  number(): number {
    const size = this.rest.subarray(0, 5).findIndex((byte) => byte < 128) + 1;
    return this.take(size || Infinity).reduceRight((high, byte) => high * 128 + (byte & 127), 0);
  }

  name(): string {
    return new TextDecoder().decode(this.take(this.number()));
  }

  list<T>(read: () => T, count = this.number()): T[] {
    const items = [];
    while (items.length < count) items.push(read());
    return items;
  }
}

function sections(module: Bytes, wanted: number): Cursor[] {
  if (module instanceof Uint8Array && hex(module.subarray(0, 5)) === "0061736d0d") {
    throw new NotWasm("this SDK cannot submit a component", { field: "program", fix: "use quorate run" });
  }
  if (!(module instanceof Uint8Array) || hex(module.subarray(0, 8)) !== "0061736d01000000") {
    throw new NotWasm("not a WebAssembly module", { field: "program", fix: "give the bytes of a .wasm file" });
  }
  const [cursor, found] = [new Cursor(module.subarray(8)), [] as Cursor[]];
  while (cursor.rest.length) {
    const [id, content] = [cursor.number(), cursor.take(cursor.number())];
    if (id === wanted) found.push(new Cursor(content));
  }
  return found;
}

function imported(cursor: Cursor): string {
  const [module, name, kind] = [cursor.name(), cursor.name(), cursor.number(), cursor.number()];
  if (module === "wasi_snapshot_preview1" && kind === FUNCTION && Object.hasOwn(CALL_NEEDS, name)) return name;
  const advice = { field: "program", limit: "functions of WASI preview 1", fix: "link it into one module" };
  throw new ForbiddenImport(`it imports ${module.slice(0, 80)}.${name.slice(0, 80)}`, advice);
}

export function programOf(code: Bytes, rest: Pick<Program, "kind" | "profile" | "entry" | "given">): Program {
  return {
    type: "program",
    digest: blobDigest(code),
    size_bytes: BigInt(code.length),
    wasm_tier: "none",
    dependencies: [],
    ...rest,
  };
}

export function wasmProgram(module: Bytes, entry: string): Program {
  const needs = sections(module, IMPORTS).flatMap((cursor) => cursor.list(() => CALL_NEEDS[imported(cursor)]));
  const exports = sections(module, EXPORTS).flatMap((cursor) =>
    cursor.list(() => [cursor.name(), cursor.number(), cursor.number()]),
  );
  const has = (wanted: string) => exports.some(([name, kind]) => name === wanted && kind === FUNCTION);
  const isCommand = needs.length > 0 || (!has("run") && has("_start"));
  entry ||= isCommand ? "_start" : "run";
  if (!has(entry))
    throw new MissingEntry(`the module exports no function ${entry}`, {
      field: "entry",
      fix: "name one that it exports",
    });
  return programOf(module, {
    kind: "wasm",
    profile: isCommand ? "command" : "pure",
    entry,
    given: GIVEN.filter((word) => needs.includes(word)),
  });
}

/** The declaration in a binary (docs/spec/bytecode.md) or in a module (docs/spec/contract-wasm.md). */
export function contractOf(code: Bytes): Contract {
  const named = { type: "contract", program: blobDigest(code), size_bytes: BigInt(code.length) } as const;
  if (same(code.subarray(0, 4), utf8("MHRB")))
    return { ...named, kind: "bytecode", wasm_tier: "none", ...inBinary(code) };
  const found = sections(code, CUSTOM).filter((cursor) => cursor.name() === "quorate.contract");
  if (found.length !== 1)
    throw new BadContract("the module declares no contract", { field: "program", fix: "quorate contract build" });
  const { schedule: _, argument_bytes: __, ...declared } = decode("declaration", found[0].rest);
  return { ...declared, ...named, kind: "wasm" };
}

function inBinary(code: Bytes) {
  if (!same(code.subarray(-4), blobDigest(code.subarray(0, -4)).subarray(0, 4)))
    throw new BadContract("its bytes were changed", { field: "program", fix: "quorate contract build" });
  const cursor = new Cursor(code);
  const [, max_memory_bytes, max_state_bytes, max_cycles] = [8, 4, 4, 8, 8].map((size) => cursor.fixed(size));
  const [state, all, exported] = [cursor.take(32), Number(cursor.fixed(2)), Number(cursor.fixed(2))];
  cursor.take(6 * all);
  const functions = cursor.list((): FunctionSignature => {
    cursor.take(1);
    return {
      name: cursor.name(),
      parameters: cursor.list(() => ({ kind: cursor.number() === 1 ? "int" : "bytes", name: cursor.name() })),
    };
  }, exported);
  functions.sort((one, other) => compare(one.name, other.name));
  return { max_memory_bytes, max_state_bytes, max_cycles, state, functions };
}
