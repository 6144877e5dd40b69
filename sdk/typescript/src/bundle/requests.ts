/** Checks a request, or the answer to one. It follows `request_files.py` and `answer_files.py` of `products/requests/`. */
import { BadBundle, OtherVersion } from "../generated/errors.js";
import { MIB, allDiffer, same } from "../model/bytes.js";
import { type CheckedFile, checkContent, checkGitAttributes, readStored } from "./contents.js";
import type { Facts } from "./facts.js";
import * as layout from "./format.js";
import { type Listing, isAddedByTool, listBelow } from "./listing.js";
import { type DocumentOf, type Signed, openDescription, openDocument } from "./request-documents.js";
import { type ConsistentBundle, type ReaderTrust, UNNAMED, type Verdict, checkBundle } from "./verify.js";

export interface CheckedRequest {
  readonly request: Signed<DocumentOf<"request">>;
  readonly descriptions: ReadonlyMap<string, DocumentOf<"description">>;
  /** The analyst's run on invented data. */
  readonly mock: ConsistentBundle;
  readonly answer?: Answer;
}

/** A release has `outputs`, and a refusal has a `reason`. `confirmers` got the same bytes in a rerun. */
export interface Answer {
  readonly description: DocumentOf<"description">;
  readonly outputs: ReadonlyMap<string, CheckedFile>;
  readonly reason: string;
  /** The reason for each output that is refused by name. A refusal that has any is only about those outputs. */
  readonly refused: ReadonlyMap<string, string>;
  readonly checkers: readonly string[];
  readonly confirmers: readonly string[];
}

const REQUEST = "request.json";
const MOCK = "mock/";
const DECISION = "decision.json";
const SEAL = "answer.json";
const RERUNS = "reruns.json";
const RECORD = "release-record.json";
/** A request, its answer and an owner's record have one of these files, and no recipe at their top. */
export const REQUEST_MARKS = [MOCK + layout.RECIPE, RECORD];
const STREAMS = [layout.STDOUT, layout.LOG];
const BYTES_MAX = 256 * MIB;

function requireThat(holds: unknown, message: string, field: string): asserts holds {
  if (!holds) throw new BadBundle(message, { field });
}

/** Remove a file from those that nothing has accounted for yet, and return it. */
function take(left: Listing, name: string) {
  const file = left.get(name);
  requireThat(file, "the file is missing", name);
  left.delete(name);
  return file;
}

const takeBytes = (left: Listing, name: string) => readStored(take(left, name));

/** Return whether these are the files of a request, an answer or an owner's record. */
export const isRequestFile = (files: Listing): boolean =>
  !files.has(layout.RECIPE) && REQUEST_MARKS.some((name) => files.has(name));

/** Throws BadBundle or OtherVersion. */
export async function checkRequestFile(files: Listing, facts: Facts): Promise<CheckedRequest> {
  if (files.has(RECORD))
    throw new OtherVersion("the file is an owner's record of releases", { fix: "use quorate verify" });
  const sizeBytes = [...files.values()].reduce((sum, file) => sum + file.sizeBytes, 0);
  requireThat(sizeBytes <= BYTES_MAX, "the files are too large together", "file");
  await checkGitAttributes(files);
  const left = new Map([...files].filter(([name]) => name !== layout.GIT_ATTRIBUTES));
  const checked = await checkRequest(left, facts);
  const answer = left.has(DECISION) ? await checkAnswer(left, checked) : undefined;
  for (const name of left.keys()) requireThat(isAddedByTool(name), "the file was added", name);
  return { ...checked, answer };
}

async function checkRequest(left: Listing, facts: Facts): Promise<CheckedRequest> {
  const request = openDocument(await takeBytes(left, REQUEST), REQUEST, "request");
  const { document, signers } = request;
  const mock = await checkBundle(listBelow(left, MOCK), facts);
  const { recipe, outcome } = mock;
  const extras = [layout.carriedWheels(recipe), layout.withheldFiles(recipe.inputs), mock.receipts].flat();
  const hasExtras = extras.length || recipe.stdin.size_bytes || layout.countLargeFiles(mock) || outcome.report;
  requireThat(recipe.runtime.kind === "native" && !hasExtras, "the run has parts that a request cannot have", MOCK);
  const isSameRun = document.recipe === mock.recipeSha256 && document.outcome === mock.outcomeSha256;
  requireThat(
    isSameRun && signers.length === 1,
    "the script or its results are not those that the analyst signed",
    REQUEST,
  );
  // Anyone can add a signature to a bundle, so an answer may have only those of the analyst.
  const own = mock.signers.filter(({ did, agrees }) => agrees && did === signers[0]);
  requireThat(own.length, "the analyst has not signed the run on the mock data", REQUEST);
  requireThat(!left.has(DECISION) || own.length === mock.signers.length, "a signature was added", MOCK);
  const signatures = mock.signatures.map(({ name }) => name);
  for (const name of [layout.RECIPE, layout.OUTCOME, ...mock.files.keys(), ...signatures]) take(left, MOCK + name);
  if (!left.has(DECISION)) left.delete(MOCK + layout.GIT_ATTRIBUTES);
  const descriptions = new Map<string, DocumentOf<"description">>();
  for (const sha256 of new Set(document.descriptions)) {
    const name = `descriptions/${sha256}.json`;
    const signed = openDescription(await takeBytes(left, name), name);
    requireThat(signed.sha256 === sha256, "the file is not the description that the analyst signed", name);
    descriptions.set(sha256, signed.document);
  }
  const outputs = [layout.STDOUT, ...outcome.files.map(({ path }) => (STREAMS.includes(path) ? `./${path}` : path))];
  requireThat(
    isSelection(document.asked, outputs),
    "it asks for an output twice, or for one that its run did not give",
    REQUEST,
  );
  const described = document.described.map(({ name }) => name);
  requireThat(
    isSelection(described, document.asked),
    "it describes an output twice, or one that it does not ask for",
    REQUEST,
  );
  return { request, descriptions, mock };
}

const isSelection = (names: readonly string[], from: readonly string[]) =>
  allDiffer(names) && names.every((name) => from.includes(name));

async function checkAnswer(left: Listing, { request, descriptions }: CheckedRequest): Promise<Answer> {
  const decision = openDocument(await takeBytes(left, DECISION), DECISION, "release", "refusal");
  const { files, into, reason, ...about } = { files: [], into: "", reason: "", ...decision.document };
  const description = descriptions.get(about.description);
  requireThat(
    description && about.request === request.sha256,
    "the file is about another request or other data",
    DECISION,
  );
  requireThat(decision.signers.includes(description.owner), "the owner of the data has not signed the file", DECISION);
  const names = files.map(({ name }) => name);
  requireThat(
    isSelection(names, [...request.document.asked, layout.LOG]),
    "it names a file that was not asked for",
    DECISION,
  );
  const kept = request.document.asked.filter((name) => !names.includes(name));
  const refusedNames = about.refused.map(({ name }) => name);
  requireThat(
    isSelection(refusedNames, kept),
    "it refuses a file that it releases, or that was not asked for",
    DECISION,
  );
  const refused = new Map(about.refused.map(({ name, text }) => [name, text]));
  requireThat(left.has(SEAL), "the file is missing, so this is not an answer, and nothing in it is released", SEAL);
  const seal = openDocument(await takeBytes(left, SEAL), SEAL, "answer");
  const isSealed = seal.document.decision === decision.sha256 && same(seal.signers, [description.owner]);
  requireThat(isSealed && !into, "the owner has not recorded this decision as an answer", SEAL);
  const checkers = decision.signers.filter((did) => description.checkers.includes(did));
  requireThat(
    !files.length || checkers.length >= description.threshold,
    "too few of the required checkers have signed",
    DECISION,
  );
  const outputs = new Map<string, CheckedFile>();
  for (const { name, sha256 } of files) {
    const member = STREAMS.includes(name) ? name : layout.OUTPUTS + name.replace(/^\.\//, "");
    const file = take(left, member);
    outputs.set(name, await checkContent(member, file, { sha256, size_bytes: BigInt(file.sizeBytes) }));
  }
  const reruns = left.has(RERUNS) ? openDocument(await takeBytes(left, RERUNS), RERUNS, "answer-rerun") : null;
  requireThat(
    !reruns || (reruns.document.release === decision.sha256 && files.length),
    "the file confirms another release",
    RERUNS,
  );
  return { description, outputs, reason, refused, checkers, confirmers: reruns?.signers ?? [] };
}

/** Return who vouches for the file, and as what. The analyst does not vouch for an answer. */
export function listRoles({ request, answer }: CheckedRequest): { did: string; role: string }[] {
  if (!answer) return [{ did: request.signers[0], role: "the analyst" }];
  return [
    { did: answer.description.owner, role: "the owner of the data" },
    ...answer.checkers.map((did) => ({ did, role: "a checker" })),
    ...answer.confirmers.map((did) => ({ did, role: "someone who only reran it" })),
  ];
}

export function judgeRequestFile(checked: CheckedRequest, { signers, network, id }: ReaderTrust): Verdict {
  if (network || id)
    return { outcome: "unauthenticated", reason: "An id does not apply to a request or an answer. Name only signers." };
  if (!signers.length) return UNNAMED;
  const roles = signers.map(({ keys }) => listRoles(checked).find(({ did }) => keys.has(did))?.role);
  const absent = signers[roles.indexOf(undefined)];
  if (absent) return { outcome: "invalid", reason: `This file is not signed by ${absent.label}.` };
  return {
    outcome: "valid",
    reason: `The files are unchanged, and signed by those whom you named: ${roles.join(", ")}.`,
  };
}
