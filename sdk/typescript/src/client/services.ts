/** Reads the records of services, and sends requests to them. All answers are the node's word. */
import { random } from "../crypto/digests.js";
import { InvalidField } from "../generated/errors.js";
import type * as v from "../generated/values.js";
import { NONE, utf8 } from "../model/bytes.js";
import { decode } from "../model/codec.js";
import { need } from "../rules/need.js";
import type { Door } from "./door.js";
import type { Data } from "./draft.js";

/** By default, it is a POST to `/` without a body. */
export interface ServiceRequest {
  readonly method?: string;
  /** With its query. */
  readonly path?: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: Data;
  /** A later request with the same key has no effect, and gets the first answer. */
  readonly idempotencyKey?: string;
  /** It ends the waiting. The message may still arrive. */
  readonly signal?: AbortSignal;
}

export interface ServiceReply extends Omit<v.WebReply, "type"> {
  /** The number of the message. A read has none, and neither has a request that no member took. */
  readonly message: bigint | null;
  text(): string;
}

export async function servicesOf(door: Door, account: string): Promise<v.ServiceRecord[]> {
  const { records } = await door.ask("services_of", { account });
  return records.filter(({ status, balance_micro }) => status !== "ended" || balance_micro);
}

export async function serviceNamed(door: Door, name: string): Promise<v.ServiceRecord> {
  const { record } = decode("service_changed", (await door.ask("service_record", { name })).proven.event);
  need(record.name === name, "the node sent the record of another service");
  return record;
}

export async function visit(door: Door, name: string, asked: ServiceRequest): Promise<ServiceReply> {
  const { method = "POST", path = "/", body = NONE, idempotencyKey } = asked;
  if (idempotencyKey === "") throw new InvalidField("empty", { field: "idempotencyKey", fix: "give one, or omit it" });
  const named = Object.entries({ ...asked.headers, ...(idempotencyKey && { "idempotency-key": idempotencyKey }) });
  const request: v.WebRequest = {
    type: "web_request",
    method: method.toUpperCase(),
    target: path,
    headers: named.map(([name, value]) => ({ name: name.toLowerCase(), value })),
    body: typeof body === "string" ? utf8(body) : body,
  };
  const sent: v.ServiceVisit = { type: "service_visit", name, request, nonce: random(32) };
  const { status, headers, body: data } = await door.ask("visit_service", { body: sent }, asked.signal);
  const number = headers.find((header) => header.name === "quorate-message")?.value;
  need(number === undefined || /^\d{1,18}$/.test(number), "the node sent no number for the message");
  const message = number === undefined ? null : BigInt(number);
  return { status, headers, body: data, message, text: () => new TextDecoder().decode(data) };
}
