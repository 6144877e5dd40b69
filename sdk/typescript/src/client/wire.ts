/** The questions and answers of verbs as HTTP has them, by their description. */
import { type Advice, QuorateError } from "../error.js";
import * as errors from "../generated/errors.js";
import type { Problem } from "../generated/values.js";
import { type Bytes, MIB, textOf, utf8 } from "../model/bytes.js";
import { type Noun, decode, encode } from "../model/codec.js";
import { type BodyForm, DESCRIPTION, type Form, type VerbForm } from "../model/forms.js";
import { fromJson, toJson } from "../model/json.js";
import type { Question } from "./transport.js";

export function questionOf(
  { method, path, parameters, takes }: VerbForm,
  { body, ...given }: Record<string, any>,
): Question {
  const query = new URLSearchParams();
  for (const [field, item] of Object.entries(given)) {
    if (!Object.hasOwn(parameters, field))
      throw new errors.InvalidField("no such parameter", { field, limit: Object.keys(parameters).join(", ") });
    if (parameters[field].in === "query" && item !== undefined && item !== null) query.set(field, item);
  }
  path = path.replace(/\{(\w+)\}/g, (_, field) => {
    if (/^\.{0,2}$/.test(given[field] ?? "")) throw new errors.InvalidField("missing", { field, fix: "name one" });
    return encodeURIComponent(given[field]);
  });
  if (query.size) path += `?${query}`;
  if (!takes) return { method, path, headers: {} };
  const [media, data] =
    takes.as === "value"
      ? ["cbor", encode(body)]
      : takes.as === "json"
        ? ["json", utf8(toJson(takes.of, body))]
        : ["octet-stream", body];
  return { method, path, headers: { "content-type": `application/${media}` }, body: data };
}

export function answerOf(gives: BodyForm, data: Bytes): unknown {
  switch (gives?.as) {
    case "value":
      return decode(DESCRIPTION.types[(gives.of as { type: string }).type].noun as Noun, data);
    case "json":
      return viewOf(gives.of, data);
    case "text":
      return new TextDecoder().decode(data);
    case "bytes":
      return data;
  }
}

export function viewOf(form: Form, data: Bytes | string): unknown {
  let plain;
  try {
    plain = JSON.parse(typeof data === "string" ? data : textOf(data));
  } catch {
    throw new errors.MalformedBytes("the answer is not JSON", { field: "door", fix: "check its address" });
  }
  return fromJson(form, plain);
}

export function errorNamed(name: string, detail: string, advice?: Advice): QuorateError {
  return new (Object.keys(errors).includes(name) ? errors[name as "UserError"] : QuorateError)(detail, advice);
}

export function errorOf(status: number, data: Bytes): QuorateError {
  try {
    const problem = viewOf({ form: "map", type: "Problem" }, data) as Problem;
    return errorNamed(problem.title, problem.detail, { ...problem, retryAfterS: Number(problem.retry_after_s) });
  } catch {
    // The answer to HEAD has no body, and a proxy has words of its own.
    const name = { 401: "NotSignedIn", 403: "NotAllowed", 429: "TooFast", 502: "NoNetwork", 503: "NoNetwork" }[status];
    return errorNamed(name ?? "", `the door answered with status ${status}`);
  }
}

/** Server-sent events. A sign of life has no data. */
export async function* eventsIn(pieces: AsyncIterable<Bytes>): AsyncIterable<{ id?: string; data?: string }> {
  const decoder = new TextDecoder();
  let rest = "";
  for await (const piece of pieces) {
    const events = (rest + decoder.decode(piece, { stream: true })).split("\n\n");
    rest = events.pop()!;
    if (rest.length > MIB)
      throw new errors.MalformedBytes("an event without an end", { field: "door", limit: "1 MiB" });
    for (const event of events) yield Object.fromEntries(event.split("\n").map((line) => line.split(/: (.*)/s)));
  }
}
