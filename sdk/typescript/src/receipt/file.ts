/** The files of `quorate receipt` and `quorate service receipt`. Each has one form, apart from white space. */
import { valueDigest } from "../crypto/digests.js";
import { MalformedBytes, OtherVersion } from "../generated/errors.js";
import type { Receipt, ServiceReceipt } from "../generated/values.js";
import { WORDS } from "../generated/words.js";
import { type Bytes, hex, textOf } from "../model/bytes.js";
import { type Noun, sizeMax } from "../model/codec.js";
import { OF_FILES, betweenStrings, fromJson, parseExactly, toJson } from "../model/json.js";

const FORMAT = "quorate receipt 1";
const SERVICE_FORMAT = "quorate service receipt 1";
const OF_A_SERVICE = /^\s*\{\s*"format"\s*:\s*"quorate service receipt /;
const RECEIPT = { form: "map", type: "Receipt" } as const;
const SERVICE_RECEIPT = { form: "map", type: "ServiceReceipt" } as const;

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

/** The same for the receipt of a service. */
export const serviceReceiptFile = (receipt: ServiceReceipt): string =>
  `{"format":"${SERVICE_FORMAT}","receipt":${toJson(SERVICE_RECEIPT, receipt, OF_FILES)}}`;

/** It looks as far into the file as `quorate verify` does. */
export function isOfAService(file: string | Bytes): boolean {
  const start = file.slice(0, 256);
  return OF_A_SERVICE.test(typeof start === "string" ? start : new TextDecoder().decode(start));
}

export function readReceipt(file: string | Bytes): Receipt {
  if (isOfAService(file))
    throw new MalformedBytes("it is of a service, not of a job", { field: "receipt", fix: "use readServiceReceipt" });
  const { text, plain } = parsed(file, "receipt", "quorate receipt JOB");
  // Another version may have other fields, so this comes first.
  if (Number.isInteger(plain?.genesis?.version)) requireSpoken(plain.genesis.version);
  const receipt = fromJson(RECEIPT, plain, OF_FILES) as Receipt;
  requireOneForm(text, receiptFile(receipt), FORMAT);
  return receipt;
}

export function readServiceReceipt(file: string | Bytes): ServiceReceipt {
  const { text, plain } = parsed(file, "service_receipt", "quorate service receipt NAME NUMBER");
  const receipt = fromJson(SERVICE_RECEIPT, plain, OF_FILES) as ServiceReceipt;
  requireOneForm(text, serviceReceiptFile(receipt), SERVICE_FORMAT);
  requireSpoken(receipt.genesis.version);
  return receipt;
}

function parsed(file: string | Bytes, noun: Noun, command: string): { text: string; plain: any } {
  const most = 2 * sizeMax(noun);
  if (file.length > most) throw new MalformedBytes(`${file.length} bytes`, { field: "size", limit: `${most} bytes` });
  try {
    const text = typeof file === "string" ? file : textOf(file);
    return { text, plain: parseExactly(text).receipt };
  } catch {
    throw new MalformedBytes("the file is not a receipt", { field: "receipt", fix: `${command} writes one` });
  }
}

function requireOneForm(text: string, written: string, format: string): void {
  if (betweenStrings(text, (between) => between.replace(/\s+/g, "")) !== written)
    throw new MalformedBytes("not the one form of a receipt file", { field: "receipt", limit: format });
}
