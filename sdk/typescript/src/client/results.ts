/** Opens a result, and compares it with the tag that the members voted on (protocol message 10, R1). */
import { equalBytes } from "@noble/curves/utils.js";
import { blobDigest, keyed, valueDigest } from "../crypto/digests.js";
import { openFrom } from "../crypto/sealing.js";
import { InvalidField, JobFailed, NotFinished, PeerError, UnknownBlob, UnsentFiles } from "../generated/errors.js";
import type { CallOutcome, ElementOutcome, Job, JobView, Outcome, Receipt } from "../generated/values.js";
import { type Bytes, NONE, hex, same, short } from "../model/bytes.js";
import { decode, encode } from "../model/codec.js";
import { verify } from "../receipt/verify.js";
import { need } from "../rules/need.js";
import { type KeysOfJob, wrapInfo } from "./keyring.js";
import { lackedBy, withoutRecord } from "./starter.js";

/** Lists the files of a result that are stored apart from it. */
const LARGE_RESULTS_FILE = ".packages/large-results";

/** A job whose bytes match its id, with its keys unless it is public. */
export interface KnownJob {
  readonly job: Job;
  readonly keys: KeysOfJob | null;
}

export async function opened(
  { job, keys }: KnownJob,
  from: { agreement: Bytes; sender: Bytes; role: "result" | "log" | "live" },
  data: Bytes,
): Promise<Bytes> {
  if (!keys) return data;
  // An empty log is never sealed. Its tag shows whether it was really empty.
  if (from.role === "log" && !data.length) return encode({ type: "log", stderr: NONE });
  return openFrom(
    keys.resultSeed,
    data,
    wrapInfo(job, job.core.result_key, { ...from, recipient: job.core.requester }),
  );
}

/** Each agreeing member delivers its own copy. This returns the plain bytes of the first one that is good. */
export async function firstGood(
  known: KnownJob,
  outcome: Outcome,
  role: "result" | "log",
  fetch: (digest: Bytes) => Promise<Bytes>,
): Promise<Bytes> {
  const { vote, agreement } = outcome;
  let last: Error = new NotFinished(`no ${role} was delivered`, { field: "job", fix: "read its receipt" });
  if (!vote) throw last;
  for (const copy of outcome.delivered) {
    try {
      const address = copy[`${role}_digest`];
      const blob = same(address, blobDigest(NONE)) ? NONE : await fetch(address);
      const plain = await opened(known, { agreement, sender: copy.member, role }, blob);
      const tag = known.keys
        ? keyed(known.keys.tagKey, role, valueDigest(known.job), agreement, plain)
        : blobDigest(plain);
      need(
        equalBytes(tag, role === "result" ? vote.tag : vote.log_tag),
        `the copy of member ${short(copy.member)} is not what was agreed on`,
      );
      return plain;
    } catch (fault) {
      if (!(fault instanceof PeerError || fault instanceof UnknownBlob)) throw fault;
      last = fault;
    }
  }
  throw last;
}

/** A script's result is accepted although it looked in vain for a file (`skipMissing`), or for the network. */
export type Acceptance = { readonly skipMissing?: boolean; readonly allow?: readonly "no-network"[] };

function requireNoLack(job: string, runs: readonly ElementOutcome[], { skipMissing, allow }: Acceptance): void {
  const [file] = runs.flatMap((run) => lackedBy(run, "missing"));
  const [host] = runs.flatMap((run) => lackedBy(run, "hosts"));
  const isOffline = host !== undefined && !allow?.includes("no-network");
  if (!isOffline && (file === undefined || skipMissing)) return;
  const lacked = JSON.stringify((isOffline ? host : file).slice(0, 200));
  const options = [file !== undefined && "skipMissing: true", host !== undefined && 'allow: ["no-network"]'];
  throw new UnsentFiles(`the script looked for ${lacked}, which the job did not have`, {
    field: isOffline ? "network" : "files",
    fix: `send it, or accept the result with wait("${job.slice(0, 12)}", { ${options.filter(Boolean).join(", ")} })`,
  });
}

/** What the program gave. A program that failed has a result too, whose `ok` is false. */
export class Result {
  readonly job: string;
  /** `success`, or how the first run that failed has ended: `nonzero_exit`, `out_of_fuel` ... */
  readonly status: string;
  readonly ok: boolean;
  /** Whether several providers had to agree. The signed job says that, and not the node. */
  readonly voted: boolean;
  /** `3 of 4 agree`, or that there was no vote. */
  readonly vote: string;
  readonly paidMicro: bigint;
  readonly #runs: readonly ElementOutcome[];
  readonly #network: string;
  readonly #tag: Bytes;

  constructor(job: Job, outcome: Outcome, plain: Bytes, { agreed, setbacks }: JobView, acceptance: Acceptance = {}) {
    const { elements, network, proof } = job.core;
    let runs: readonly ElementOutcome[];
    if (elements > 1) {
      runs = decode("array_outcome", plain).outcomes;
    } else {
      const { status, exit_code, stdout, files } = decode("output", plain);
      if (files.some(({ path }) => path === LARGE_RESULTS_FILE))
        throw new InvalidField("it has large files, which this client cannot download", {
          field: "result",
          fix: "quorate result JOB --out FOLDER",
        });
      runs = [{ status, exit_code, output: stdout, files }];
    }
    this.#runs = runs.map(withoutRecord);
    need(this.#runs.length === elements, `the members agreed on ${this.#runs.length} of ${elements} elements`);
    this.job = hex(valueDigest(job));
    this.status = this.#runs.find(({ status }) => status !== "success")?.status ?? "success";
    this.ok = this.status === "success";
    if (this.ok) requireNoLack(this.job, runs, acceptance);
    this.voted = proof.replicas > 1;
    this.vote = this.voted
      ? `${agreed} of ${agreed + setbacks.length} agree`
      : "no vote: this is the word of one machine";
    this.paidMicro = outcome.paid_micro;
    this.#network = hex(network);
    this.#tag = outcome.vote!.tag;
  }

  /** Status, exit code, output and files of each run, also of one that failed. An ordinary job has one run. */
  elements(): readonly ElementOutcome[] {
    return this.#runs;
  }

  /** What the program wrote to standard output, or returned. Throws JobFailed unless it succeeded. */
  bytes(): Bytes {
    return this.#succeeded().output;
  }

  text(): string {
    return new TextDecoder().decode(this.bytes());
  }

  /** The files that the program made or changed. The program chose their paths, so check one before you write to it. */
  files(): Map<string, Bytes> {
    return new Map(this.#succeeded().files.map(({ path, content }) => [path, content]));
  }

  /** The outcome of a contract call, also of one that trapped. */
  call(): CallOutcome {
    return decode("call_outcome", this.#runs[0].output);
  }

  /** Whether the receipt is valid and proves this very result. Until then, the vote is the node's word. */
  isProvedBy(receipt: Receipt): boolean {
    const { outcome, job } = verify(receipt, { network: this.#network });
    return outcome === "valid" && job === this.job && same(receipt.verdict.vote?.tag, this.#tag);
  }

  #succeeded(): ElementOutcome {
    if (this.#runs.length > 1)
      throw new InvalidField(`an array of ${this.#runs.length} elements`, { field: "result", fix: "use elements()" });
    if (!this.ok)
      throw new JobFailed(`the program ended with ${this.status}`, { field: "job", fix: "see elements() and logs()" });
    return this.#runs[0];
  }
}
