/** The file that `quorate receipt` writes. It has one form, apart from white space. */
import { valueDigest } from "../crypto/digests.js";
import { MalformedBytes, OtherVersion, PolicyRefused } from "../generated/errors.js";
import type { Receipt } from "../generated/values.js";
import { WORDS } from "../generated/words.js";
import { type Bytes, hex, textOf } from "../model/bytes.js";
import { sizeMax } from "../model/codec.js";
import { OF_FILES, betweenStrings, fromJson, parseExactly, toJson } from "../model/json.js";

const FORMAT = "quorate receipt 1";
const OF_A_SERVICE = /^\s*\{\s*"format"\s*:\s*"quorate service receipt /;
export const NO_SERVICES = "this package cannot check the receipt of a service";
const RECEIPT = { form: "map", type: "Receipt" } as const;

export function requireSpoken(version: number | bigint): void {
  if (Number(version) === WORDS.protocol_version) return;
  const detail = `this network speaks version ${version}, this package version ${WORDS.protocol_version}`;
  throw new OtherVersion(detail, { field: "version", fix: `install a package that speaks version ${version}` });
}

/** The text of a file for `quorate verify`. */
export function receiptFile(receipt: Receipt): string {
  const head = JSON.stringify({
    format: FORMAT,
    simulated: receipt.simulated,
    network: hex(valueDigest(receipt.genesis)),
  });
  return `${head.slice(0, -1)},"receipt":${toJson(RECEIPT, receipt, OF_FILES)}}`;
}

export function isOfAService(file: string | Bytes): boolean {
  return OF_A_SERVICE.test(typeof file === "string" ? file : new TextDecoder().decode(file.subarray(0, 100)));
}

export function readReceipt(file: string | Bytes): Receipt {
  if (isOfAService(file)) throw new PolicyRefused(NO_SERVICES, { field: "receipt", fix: "use quorate verify" });
  const most = 2 * sizeMax("receipt");
  if (file.length > most) throw new MalformedBytes(`${file.length} bytes`, { field: "size", limit: `${most} bytes` });
  let text, plain;
  try {
    text = typeof file === "string" ? file : textOf(file);
    plain = parseExactly(text).receipt;
  } catch {
    throw new MalformedBytes("the file is not a receipt", { field: "receipt", fix: "quorate receipt JOB writes one" });
  }
  // Another version may have other fields, so this comes first.
  if (Number.isInteger(plain?.genesis?.version)) requireSpoken(plain.genesis.version);
  const receipt = fromJson(RECEIPT, plain, OF_FILES) as Receipt;
  if (betweenStrings(text, (between) => between.replace(/\s+/g, "")) === receiptFile(receipt)) return receipt;
  throw new MalformedBytes("not the one form of a receipt file", { field: "receipt", limit: FORMAT });
}
