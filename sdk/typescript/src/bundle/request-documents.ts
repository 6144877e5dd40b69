/** The signed documents of a request and of its answer. It follows `products/requests/rules/`. */
import { BadBundle } from "../generated/errors.js";
import { type Bytes, MIB, NONE, allDiffer, compare, distinct } from "../model/bytes.js";
import { CLOCK_MS_MAX, digest, requirePortablePaths, sha256Of } from "./format.js";
import {
  type Schema,
  type TypeOf,
  base64,
  boolean,
  decodeDocument,
  integer,
  list,
  matching,
  object,
  oneOf,
  orDefault,
  orNull,
  refuse,
  text,
} from "./schema.js";
import { encodeForSigning, isSignedByDid, resolveKey } from "./signatures.js";

export interface Signed<T> {
  readonly document: T;
  readonly sha256: string;
  readonly signers: readonly string[];
}

const SIGNERS_MAX = 32;

const envelope = object({
  payloadType: text(200),
  payload: base64,
  signatures: list(object({ keyid: text(), sig: base64, key: orDefault(base64, NONE) }), SIGNERS_MAX, 1),
});

const filled =
  (lengthMax: number): Schema<string> =>
  (value, place) =>
    text(lengthMax)(value, place) || refuse(place, "a string that is not empty");
const optional = <T>(schema: Schema<T>) => orDefault<T | undefined>(schema, undefined);
const scalar: Schema<unknown> = (value, place) =>
  ["bigint", "number", "string"].includes(typeof value) ? value : refuse(place, "a number or a string");
const share: Schema<unknown> = (value, place) =>
  (typeof value === "number" || typeof value === "bigint") && value >= 0 && value <= 1
    ? value
    : refuse(place, "a number from 0 to 1");
const name = matching(/^[\p{L}\p{N}_][\p{L}\p{N}_-]{0,63}$/u, "a name");
const outputName = filled(4096);
const notes = orDefault(list(object({ name: outputName, text: filled(2000) }), 200), []);
const remark = optional(text());
const texts = optional(list(text()));
const flag = optional(boolean);
const positive = integer(1n);

const column = object({
  name: text(),
  type: oneOf("integer", "number", "text", "boolean", "date"),
  range: optional(orNull(list(scalar, 2, 2))),
  places: optional(orNull(integer(0n, 15n))),
  categories: optional(list(scalar)),
  format: remark,
  missing: optional(list(text(), Infinity, 1)),
  empty: optional(share),
  unique: flag,
  identifying: flag,
  key: remark,
  stored: remark,
  pandas: remark,
  note: remark,
});

const layout = object({
  format: oneOf("csv", "excel", "parquet", "other"),
  separator: optional(matching(/^[^\p{L}\p{N}_"\r\n] ?$/u, "a separator")),
  encoding: remark,
  decimal: optional(oneOf(".", ",")),
  line_end: optional(oneOf("\n", "\r\n", "\r")),
  quotes: optional(oneOf("enclose", "text")),
  header: flag,
  row_names: flag,
  preamble: texts,
  sheet: remark,
  sheet_number: optional(integer(1n, 1000n)),
  index: texts,
});

const table = object({
  name,
  path: text(1024),
  layout,
  columns: optional(list(column)),
  primary_key: texts,
  mock_sha256: digest,
  real_sha256: digest,
});

/** Each key is the middle of a payload type. */
const DOCUMENTS = {
  description: object({
    owner: text(),
    name,
    version: positive,
    tables: list(table, Infinity, 1),
    checkers: list(text(), SIGNERS_MAX, 1),
    threshold: positive,
    rules: object({
      rows_max: optional(positive),
      bytes_max: optional(positive),
      small_count_max: optional(integer(0n)),
      types: texts,
    }),
  }),
  request: object({
    format: oneOf("quorate request 1"),
    descriptions: list(digest, 32, 1),
    recipe: digest,
    outcome: digest,
    purpose: filled(2000),
    asked: list(outputName, 200, 1),
    expires_ms: integer(1n, CLOCK_MS_MAX),
    described: notes,
  }),
  release: object({
    request: digest,
    description: digest,
    seed: digest,
    outcome: digest,
    files: list(object({ name: outputName, sha256: digest }), Infinity, 1),
    into: text(8000),
    refused: notes,
  }),
  refusal: object({ request: digest, description: digest, reason: filled(2000), refused: notes }),
  answer: object({ format: oneOf("quorate answer 1"), decision: digest, entry: digest }),
  "answer-rerun": object({ release: digest }),
};

export type Kind = keyof typeof DOCUMENTS;
export type DocumentOf<K extends Kind> = TypeOf<(typeof DOCUMENTS)[K]>;

/** Throws BadBundle unless the file `field` is a document of one of the `kinds`, and all its signatures are valid. */
export function openDocument<K extends Kind>(data: Bytes, field: string, ...kinds: K[]): Signed<DocumentOf<K>> {
  const { payloadType, payload, signatures } = decodeDocument(data, envelope, field);
  const kind = kinds.find((kind) => payloadType === `application/vnd.quorate.${kind}+json`);
  if (!kind) throw new BadBundle("the file is a signed document of another kind", { field });
  if (data.length > (kind === "description" ? MIB : 3 * MIB))
    throw new BadBundle("the signed document is too large", { field });
  const message = encodeForSigning(payloadType, payload);
  if (
    signatures.some(
      ({ keyid, sig, key }) => (key.length && kind !== "description") || !isSignedByDid(keyid, message, sig),
    )
  )
    throw new BadBundle("the file has no valid signature, so it was changed", { field });
  const document = decodeDocument<unknown>(payload, DOCUMENTS[kind], field) as DocumentOf<K>;
  return { document, sha256: sha256Of(payload), signers: distinct(signatures.map(({ keyid }) => keyid)) };
}

export function openDescription(data: Bytes, field: string): Signed<DocumentOf<"description">> {
  const signed = openDocument(data, field, "description");
  const { owner, tables, checkers, threshold } = signed.document;
  if (!signed.signers.includes(owner)) throw new BadBundle("the owner has not signed the description", { field });
  const paths = ["description.json", ...tables.map(({ path }) => path)].sort(compare);
  requirePortablePaths(
    paths.map((path) => ({ path })),
    field,
  );
  if (!allDiffer(tables.map(({ name }) => name))) throw new BadBundle("two tables have the same name", { field });
  if (!allDiffer(checkers) || !checkers.every(resolveKey) || threshold > checkers.length)
    throw new BadBundle("a checker is malformed or listed twice, or there are too few", { field });
  return signed;
}
