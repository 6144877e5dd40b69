/** Ties a receipt to the files that the members of its job ran and voted on. It follows `bundle/receipts.py`. */
import { hexToBytes } from "@noble/hashes/utils.js";
import { bodyOf } from "../crypto/batch.js";
import { CHUNK_BYTES, sealChunk } from "../crypto/data.js";
import { blobDigest, digest, keyed, valueDigest } from "../crypto/digests.js";
import { BadBundle, InvalidField, MalformedBytes, TooLarge } from "../generated/errors.js";
import type { DataSet, Job, JobCore, Receipt, RunFile } from "../generated/values.js";
import { sum } from "../model/amounts.js";
import { type Bytes, NONE, among, compare, hex, same } from "../model/bytes.js";
import { decode, decodeUntyped, encode, sizeMax } from "../model/codec.js";
import { refuseOtherRelease } from "../receipt/newer.js";
import type { ReceiptCheck } from "../receipt/report.js";
import { verify } from "../receipt/verify.js";
import type { Bundle, CheckedFile } from "./contents.js";
import type { Facts } from "./facts.js";
import {
  INPUTS,
  OUTPUTS,
  type Outcome,
  type ReceiptFile,
  type Recipe,
  STDIN,
  STDOUT,
  WHEELS,
  carriedWheels,
  largeFiles,
  receiptFile,
  withheldFiles,
  zippedFiles,
} from "./format.js";
import { encodeInput, encodeLock, findRuntime, sortFiles } from "./job-values.js";
import { decodeDocument } from "./schema.js";

/** A consistent receipt about the files of the bundle. `ifTrusted` is the report for a reader who trusts `network`. */
export interface TiedReceipt {
  readonly network: string;
  readonly ifTrusted: ReceiptCheck;
  /** Only a node can tell whether former validators have forged the receipt. */
  readonly hasValidators: boolean;
}

const RUN_INPUT = "application/vnd.quorate.run-input+cbor";
const RUN_RECORD = ".packages/record";
const LARGE_RESULTS = ".packages/large-results";
const GIVEN = ["clock", "environment", "files", "random"];

/** Throws BadBundle, or OtherVersion for a receipt of a newer release. */
export async function checkReceipt(bundle: Bundle, name: string, data: Bytes, facts: Facts): Promise<TiedReceipt> {
  const file = decodeDocument(data, receiptFile, name);
  const receipt = decodeReceipt(file.receipt, name);
  const network = hex(valueDigest(receipt.genesis));
  const report = verify(receipt, { network });
  if (report.outcome === "invalid")
    throw new BadBundle(`the file has an invalid receipt: ${report.line.replace("INVALID: ", "")}`, { field: name });
  if (!report.accepted || !receipt.verdict.accepted)
    throw new BadBundle("the file has a receipt without a result that providers agreed on", { field: name });
  const job = bodyOf(receipt.job, "job");
  const other = (await compareTerms(bundle, job.core, facts)) || (await compareFiles(bundle, receipt, file, facts));
  if (other) throw new BadBundle(`the file has the receipt of a job with ${other}`, { field: name });
  return {
    network,
    ifTrusted: report,
    hasValidators: receipt.genesis.validators.length + receipt.handovers.length > 0,
  };
}

function decodeReceipt(data: Bytes, name: string): Receipt {
  try {
    return decodeOfThisRelease(data);
  } catch (fault) {
    if (!(fault instanceof MalformedBytes)) throw fault;
    throw new BadBundle(`the file holds no receipt: ${fault.message}`, { field: name });
  }
}

function decodeOfThisRelease(data: Bytes): Receipt {
  try {
    return decode("receipt", data);
  } catch (fault) {
    const untyped = decodeUntyped(data);
    if (typeof untyped === "object" && !(untyped instanceof Uint8Array)) refuseOtherRelease(untyped);
    throw fault;
  }
}

/** Return what differs, or nothing. */
async function compareTerms(bundle: Bundle, core: JobCore, facts: Facts): Promise<string> {
  const { runtime, limits, inputs, clock_ms } = bundle.recipe;
  const { program, resources } = core;
  const isPlain = core.elements === 1 && !core.arguments.length && core.input_media === RUN_INPUT;
  if (!isPlain || !same<readonly string[]>(program.given, GIVEN) || withheldFiles(inputs).length) return "other inputs";
  const seen = [core.limits.memory_bytes, BigInt(resources.cpu_cores), resources.storage_bytes];
  if (!same(seen, [limits.memory_bytes, limits.cores, limits.storage_bytes])) return "other limits";
  if (runtime.kind !== "native") {
    if (core.started_ms !== clock_ms) return "another clock";
    return hex(encode(program)) === findRuntime(runtime, facts).program ? "" : "another runtime";
  }
  if (program.kind !== "native" || !["", " amd", " intel"].some((maker) => program.entry === runtime.edition + maker))
    return "another runtime";
  if (!same(program.digest, blobDigest(encodeLock(runtime)))) return "other packages";
  const wheels = program.dependencies.length ? await digestCarriedWheels(bundle) : [];
  return program.dependencies.every((dependency) => among(wheels, dependency)) ? "" : "further files";
}

/** A dependency that is no wheel becomes a file of the job, which the bundle would not show. */
async function digestCarriedWheels({ recipe, files }: Bundle): Promise<Bytes[]> {
  const digests: Bytes[] = [];
  for (const { file_name } of carriedWheels(recipe)) {
    const file = files.get(WHEELS + file_name)!;
    const isWheel = String.fromCharCode(...file.head).startsWith("PK");
    if (isWheel && file.sizeBytes <= sizeMax("run_input")) digests.push(blobDigest(await file.read()));
  }
  return digests;
}

async function compareFiles(bundle: Bundle, receipt: Receipt, file: ReceiptFile, facts: Facts): Promise<string> {
  const job = bodyOf(receipt.job, "job");
  if (!(await isInputOf(bundle, job, file, facts).catch(unlessNoValue)))
    return "another script, other inputs or other settings";
  if (!(await isOutputOf(bundle, receipt, job, file).catch(unlessNoValue))) return "other outputs";
  for (const data of buildDataSets(bundle.recipe, job, file)!) {
    // A data set is encrypted as a whole, so it can be compared only if none of its files is absent.
    const copies = data.files.map(({ path }) => bundle.largeCopies.get(INPUTS + path));
    if (copies.every((copy) => !!copy) && !(await isContentOf(data, copies))) return "other large inputs";
  }
  return "";
}

async function isContentOf({ key, chunks }: DataSet, files: readonly CheckedFile[]): Promise<boolean> {
  const sizeBytes = files.reduce((total, file) => total + file.sizeBytes, 0);
  const digests: Bytes[] = [];
  for await (const chunk of readChunks(files))
    digests.push(blobDigest(await sealChunk(key, sizeBytes, digests.length, chunk)));
  return same<readonly Bytes[]>(digests, chunks);
}

/** Yield the bytes of the files in the chunks of a data set. Each chunk overwrites the last. */
async function* readChunks(files: readonly CheckedFile[]): AsyncGenerator<Bytes> {
  const chunk = new Uint8Array(CHUNK_BYTES);
  let filled = 0;
  for (const file of files)
    for await (let block of file.stream()) {
      while (filled + block.length >= CHUNK_BYTES) {
        chunk.set(block.subarray(0, CHUNK_BYTES - filled), filled);
        block = block.subarray(CHUNK_BYTES - filled);
        filled = 0;
        yield chunk;
      }
      chunk.set(block, filled);
      filled += block.length;
    }
  if (filled) yield chunk.subarray(0, filled);
}

/** No job had files that cannot be encoded. */
function unlessNoValue(fault: unknown): false {
  if (fault instanceof InvalidField || fault instanceof TooLarge) return false;
  throw fault;
}

async function readFiles({ files }: Bundle, folder: string, listed: readonly { path: string }[]): Promise<RunFile[]> {
  const found: RunFile[] = [];
  for (const { path } of listed) found.push({ path, content: await files.get(folder + path)!.read() });
  return found;
}

/** Return null unless the disclosed sets hold each large input exactly once. */
function buildDataSets(recipe: Recipe, job: Job, { data_sets }: ReceiptFile): DataSet[] | null {
  const sizes = new Map(largeFiles(recipe.inputs).map(({ path, size_bytes }) => [path, Number(size_bytes)]));
  if (!same(data_sets.flatMap(({ paths }) => paths).sort(), [...sizes.keys()].sort())) return null;
  const totals = data_sets.map(({ paths }) => paths.reduce((total, path) => total + sizes.get(path)!, 0));
  if (
    !same(
      totals,
      job.core.data.map(({ size_bytes }) => size_bytes),
    )
  )
    return null;
  if (data_sets.some(({ chunks }, at) => chunks.length !== Math.ceil(totals[at] / CHUNK_BYTES))) return null;
  return data_sets.map(({ key, paths, chunks }) => ({
    key: hexToBytes(key),
    files: paths.map((path) => ({ path, size_bytes: sizes.get(path)! })),
    chunks: chunks.map(hexToBytes),
  }));
}

async function isInputOf(bundle: Bundle, job: Job, file: ReceiptFile, facts: Facts): Promise<boolean> {
  const { recipe } = bundle;
  const [zipped, data] = [zippedFiles(recipe.inputs), buildDataSets(recipe, job, file)];
  if (!data || sum([recipe.stdin, ...zipped].map(({ size_bytes }) => size_bytes ?? 0n)) > sizeMax("run_input"))
    return false;
  const stdin = (await bundle.files.get(STDIN)?.read()) ?? NONE;
  const plain = encodeInput(recipe, await readFiles(bundle, INPUTS, zipped), stdin, job.core.started_ms, facts, data);
  if (job.core.privacy_level !== "public") return same(digest("salted input", file.salt, plain), job.salted);
  return !file.salt.length && !file.out_key.length && same(blobDigest(plain), job.input_digest);
}

/** Return whether the outcome has the executable files, directories and links of the run's record. */
function hasTreeOf({ tree }: Outcome, record: Bytes): boolean {
  const words = new TextDecoder().decode(record).split("\0");
  const at = words.findIndex((word, index) => word === "tree" && index % 2 === 0);
  try {
    const { executables = [], folders = [], links = {} } = JSON.parse(at < 0 ? "{}" : words[at + 1]);
    const shown = (tree?.symlinks ?? []).map(({ path, target }) => [path, target]);
    const recorded = [executables, folders, Object.entries(links).sort(([one], [other]) => compare(one, other))];
    return JSON.stringify(recorded) === JSON.stringify([tree?.executables ?? [], tree?.folders ?? [], shown]);
  } catch {
    return false;
  }
}

async function isOutputOf(bundle: Bundle, receipt: Receipt, job: Job, file: ReceiptFile): Promise<boolean> {
  const { outcome } = bundle;
  const zipped = zippedFiles(outcome.files);
  const sizeBytes = sum([outcome.stdout, ...zipped].map(({ size_bytes }) => size_bytes!));
  if (withheldFiles(outcome.files).length || (bundle.recipe.tree && !hasTreeOf(outcome, file.run_record))) return false;
  if (sizeBytes > sizeMax("output") || outcome.files.some(({ path }) => [RUN_RECORD, LARGE_RESULTS].includes(path)))
    return false;
  const files = await readFiles(bundle, OUTPUTS, zipped);
  const large = largeFiles(outcome.files).map(({ path, size_bytes, sha256 }) => ({
    path,
    size_bytes: Number(size_bytes),
    sha256: hexToBytes(sha256),
  }));
  if (large.length) files.push({ path: LARGE_RESULTS, content: encode({ type: "large_files", files: large }) });
  if (file.run_record.length) files.push({ path: RUN_RECORD, content: file.run_record });
  const stdout = await bundle.files.get(STDOUT)!.read();
  const plain = encode({ type: "output", status: outcome.status, exit_code: 0, stdout, files: sortFiles(files) });
  const voted = receipt.verdict.vote?.tag;
  if (job.core.privacy_level === "public") return same(blobDigest(plain), voted);
  if (!same(digest("out key", file.out_key), job.out_key_commitment) || file.out_key.length !== 32) return false;
  const agreement = digest("agreement", receipt.agreement.body);
  return same(keyed(file.out_key, "result", valueDigest(job), agreement, plain), voted);
}
