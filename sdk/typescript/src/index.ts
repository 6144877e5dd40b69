/** Quorate for browsers and workers. In Node, `node/index.ts` adds the files and the socket of QUORATE_HOME. */
import type { Client } from "./client/client.js";
import { type Options, connectOver } from "./client/connecting.js";
import { overFetch } from "./client/transport.js";

export type { Client, LiveText, Prepared } from "./client/client.js";
export type { Options } from "./client/connecting.js";
export { type Draft, call, job, python, sold } from "./client/draft.js";
export type { IdentityFiles } from "./client/keyring.js";
export type { Result } from "./client/results.js";
export type { ServiceReply, ServiceRequest } from "./client/services.js";
export { hashesQuickly } from "./crypto/blake3.js";
export { valueDigest } from "./crypto/digests.js";
export { QuorateError } from "./error.js";
export * from "./generated/errors.js";
export type * as values from "./generated/values.js";
export { decode, encode } from "./model/codec.js";
export { readReceipt, readServiceReceipt, receiptFile, serviceReceiptFile } from "./receipt/file.js";
export type { ReceiptCheck, ServiceAnswer, StepResult } from "./receipt/report.js";
export { type Pins, verify } from "./receipt/verify.js";

/** A client of the door at `url`. The node must list the page's origin with `--door-origin`. */
export async function connect(options: Options = {}): Promise<Client> {
  return connectOver(overFetch(options.url ?? ""), options);
}
