/** The files of `quorate receipt` and `quorate service receipt`. */
import { valueDigest } from "../crypto/digests.js";
import { MalformedBytes, OtherVersion } from "../generated/errors.js";
import type { Receipt, ServiceReceipt } from "../generated/values.js";
import { type Bytes, hex } from "../model/bytes.js";
import { type Noun, sizeMax } from "../model/codec.js";
import { OF_FILES, fromJson, parseExactly, toJson } from "../model/json.js";
import { requireSpoken } from "../model/protocols.js";
import { refuseOtherRelease } from "./newer.js";
import { formatIn, hasSameValues, readableJson } from "./saved.js";

const FORMAT = "quorate receipt 1";
const SERVICE_FORMAT = "quorate service receipt 1";
const RECEIPT = { form: "map", type: "Receipt" } as const;
const SERVICE_RECEIPT = { form: "map", type: "ServiceReceipt" } as const;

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

export const isOfAService = (file: string | Bytes): boolean =>
  file.length <= 2 * sizeMax("receipt") && formatIn(file).startsWith("quorate service receipt ");

export function readReceipt(file: string | Bytes): Receipt {
  if (isOfAService(file))
    throw new MalformedBytes("it is of a service, not of a job", { field: "receipt", fix: "use readServiceReceipt" });
  return read(file, "receipt", "quorate receipt JOB", (text, plain) => {
    const receipt = fromJson(RECEIPT, plain, OF_FILES) as Receipt;
    requireOneForm(text, receiptFile(receipt), FORMAT);
    return receipt;
  });
}

export function readServiceReceipt(file: string | Bytes): ServiceReceipt {
  return read(file, "service_receipt", "quorate service receipt NAME NUMBER", (text, plain) => {
    const receipt = fromJson(SERVICE_RECEIPT, plain, OF_FILES) as ServiceReceipt;
    requireOneForm(text, serviceReceiptFile(receipt), SERVICE_FORMAT);
    return receipt;
  });
}

function read<R extends Receipt | ServiceReceipt>(
  file: string | Bytes,
  noun: Noun,
  command: string,
  take: (text: string, plain: unknown) => R,
): R {
  if (formatIn(file.slice(0, 128)).startsWith("quorate chain receipt "))
    throw new OtherVersion("this package cannot check the receipt of a chain", {
      field: "format",
      fix: "use quorate verify",
    });
  const { text, plain } = parsed(file, noun, command);
  try {
    const receipt = take(text, plain);
    requireSpoken(receipt.genesis.version);
    return receipt;
  } catch (fault) {
    refuseOtherRelease(text);
    throw fault;
  }
}

function parsed(file: string | Bytes, noun: Noun, command: string): { text: string; plain: any } {
  const most = 2 * sizeMax(noun);
  if (file.length > most) throw new MalformedBytes(`${file.length} bytes`, { field: "size", limit: `${most} bytes` });
  try {
    const text = readableJson(file);
    return { text, plain: parseExactly(text).receipt };
  } catch {
    throw new MalformedBytes("the file is not a receipt", { field: "receipt", fix: `${command} writes one` });
  }
}

function requireOneForm(text: string, written: string, format: string): void {
  if (!hasSameValues(text, written))
    throw new MalformedBytes("not the one form of a receipt file", { field: "receipt", limit: format });
}
