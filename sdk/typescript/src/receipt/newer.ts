/** Tells a failed receipt of another release from a forged one. It mirrors `receipt/newer_releases.py`. */
import { OtherVersion } from "../generated/errors.js";
import { WORDS } from "../generated/words.js";
import { peek } from "../model/codec.js";
import { OF_FILES } from "../model/json.js";
import { requireSpoken } from "../model/protocols.js";
import { readableJson } from "./saved.js";

const NEWER_FORMAT = /^quorate [a-z ]{1,32} ([2-9]|[1-9][0-9]{1,8})$/;

/** Throws OtherVersion. `given` is a receipt, or the content of its file. */
export function refuseOtherRelease(given: unknown): void {
  const { format, receipt } =
    typeof given === "string" || given instanceof Uint8Array ? parsed(given) : { receipt: given };
  if (typeof format === "string" && NEWER_FORMAT.test(format))
    throw new OtherVersion(`a newer release wrote this "${format}"`, {
      field: "format",
      fix: "install the newest package quorate",
    });
  const version = receipt?.genesis?.version;
  if (version === undefined && receipt?.genesis && receipt.delivery !== undefined)
    throw new OtherVersion("this receipt is of release 0.1.0", { field: "version", fix: "use quorate verify" });
  if (typeof version === "bigint" || Number.isInteger(version)) requireSpoken(version);
  const statements = statementsIn(receipt);
  const inChannel = statements.some(({ noun, body }) => noun === "agreement" && numberIn(body, "channel", "bytes"));
  for (const { noun, body } of statements) {
    const protocol =
      noun === "checkpoint" || (inChannel && noun === "offer") ? numberIn(body, "protocol", "integer") : 0;
    if (protocol > WORDS.protocol_version) requireSpoken(protocol);
  }
}

function parsed(file: string | Uint8Array): any {
  try {
    return JSON.parse(readableJson(file)) ?? {};
  } catch {
    return {};
  }
}

function statementsIn(receipt: unknown): { noun: unknown; body?: unknown }[] {
  const all = new Set([receipt]);
  for (const item of all) {
    if (typeof item !== "object" || !item || item instanceof Uint8Array) all.delete(item);
    else for (const inner of Object.values(item)) all.add(inner);
  }
  return [...all].filter((item: any): item is { noun: unknown } => "noun" in item);
}

function numberIn(body: any, key: string, form: "integer" | "bytes"): number {
  try {
    return peek(typeof body === "string" ? OF_FILES.read(body) : body, key, form);
  } catch {
    return 0;
  }
}
