/** One person at one node. Keys stay here: the client seals jobs, verifies draws and opens results itself. */
import { signAlone } from "../crypto/batch.js";
import { blobDigest, digest, random, valueDigest } from "../crypto/digests.js";
import {
  AboveCap,
  InvalidField,
  MissingKey,
  NotFinished,
  MissingTail,
  PolicyRefused,
  TooLarge,
} from "../generated/errors.js";
import type * as v from "../generated/values.js";
import { type Bytes, NONE, hex, idOf, joined, same } from "../model/bytes.js";
import { decode, decodeState } from "../model/codec.js";
import { NO_VERIFIER, agreedProof } from "../rules/dials.js";
import { need } from "../rules/need.js";
import { addData, removeData } from "./data.js";
import { type Door, pause } from "./door.js";
import { type Amount, BUDGET_MICRO, CONFIRM, type Data, type Draft, proofOf, whole } from "./draft.js";
import { checkDraw, wrapsFor } from "./draws.js";
import { type Keyring, unlessBadSeal } from "./keyring.js";
import { channelOpening, isMostlyExact, juryJob, providerNamed, requireSold } from "./market.js";
import { contractOf } from "./programs.js";
import { type Acceptance, type KnownJob, Result, firstGood, opened } from "./results.js";
import { type SealedJob, seal, sealModule, sealsModule } from "./sealing.js";
import { type ServiceReply, type ServiceRequest, serviceNamed, servicesOf, visit } from "./services.js";
import { errorNamed } from "./wire.js";

/** A sealed job that has not been sent. It holds no secret in the clear. However often it is sent, it runs once. */
export interface Prepared extends SealedJob {
  readonly id: string;
  readonly code: Bytes;
  readonly name: string;
}

/** A part of the live log, as one member says. The `skipped` bytes before it are missing. */
export interface LiveText {
  readonly stream: "stdout" | "stderr";
  readonly skipped: number;
  readonly data: Bytes;
}

/** The signal ends the waiting, and not the job. */
type Patience = { readonly signal?: AbortSignal };

const INLINE_BYTES_MAX = 256 * 1024;
const [DRAW_WAIT_MS, WAIT_MS] = [500n, 10_000n];
const EMPTY_STATE: Bytes = Uint8Array.of(0xa0);
const hasEnded = ({ state }: v.JobView) =>
  ["completed", "failed", "timed_out", "cancelled", "rejected"].includes(state);
const endOf = (view: v.JobView) => errorNamed(view.error || "JobFailed", view.detail || `the job is ${view.state}`);

/** Name a job by its id in hexadecimal, or by the beginning of it. */
export class Client {
  /** The id of the network, for `verify`. Without an identity, it is only the node's word. */
  readonly network: string;
  readonly #node: Bytes;
  readonly #keyring?: Keyring;

  /** Use `connect`. `door.ask` reaches every verb of the node, with its types. */
  constructor(
    readonly door: Door,
    readonly genesis: v.Genesis,
    node: Bytes,
    keyring?: Keyring,
  ) {
    this.network = hex(valueDigest(genesis));
    this.#node = node;
    this.#keyring = keyring;
  }

  /** The price, who can read what, and the odds of a wrong result. The input is not sent. */
  async quote(draft: Draft, colludersPerMille = 200): Promise<v.Quote> {
    return this.#quote(await this.#fitted(draft), colludersPerMille);
  }

  async #fitted(draft: Draft): Promise<Draft> {
    // The quote for a check of one run lists all sellers, also those that sleep.
    if (draft.isOpenFunction && isMostlyExact((await this.#quote(draft, 0, { ...CONFIRM, replicas: 1 })).offers))
      draft = draft.replicas(CONFIRM.replicas);
    const variant = await this.#bestVariant(draft);
    if (!variant.needsPoolSize) return variant;
    const { risk } = await this.#quote(variant, 0);
    return risk ? variant.forPool(Number(risk.operators)) : variant;
  }

  /** Only a refusal or a lack of credits rules a variant out, and never a node that is busy or gone. */
  async #bestVariant(draft: Draft): Promise<Draft> {
    const variants = draft.variants();
    if (variants.length === 1) return draft;
    const canPay = await this.#canPay();
    for (const variant of variants) {
      try {
        const quote = await this.#quote(variant, 0);
        if (!quote.error && canPay(quote)) return variant;
      } catch (fault) {
        if (!(fault instanceof AboveCap || fault instanceof PolicyRefused)) throw fault;
      }
    }
    return draft;
  }

  /** A quote checks neither balance nor quota. What the node does not tell counts as enough. */
  async #canPay(): Promise<(quote: v.Quote) => boolean> {
    const [account, caller] = await Promise.all([
      this.account().catch(() => null),
      this.door.ask("who_calls", {}).catch(() => null),
    ]);
    const [quota, spent] = [caller?.quotas?.spend_day_micro ?? null, caller?.used?.spend_day_micro ?? 0n];
    return ({ escrow_micro, bond_micro, bond_fees_micro }) => {
      const held = escrow_micro + (bond_fees_micro ?? 0n);
      return (!account || held <= account.balance_micro) && (quota === null || spent + held - bond_micro <= quota);
    };
  }

  async #quote(draft: Draft, colludersPerMille: number, proof?: v.Proof): Promise<v.Quote> {
    const { core: open } = this.#built(draft);
    const blank = (size: number) => new Uint8Array(open.privacy_level === "private" ? size : 0);
    const sealed_modules = sealsModule(open) ? [blank(32)] : [];
    const core = {
      ...open,
      proof: proof ?? open.proof,
      sealed_modules,
      nonce: new Uint8Array(32),
      result_key: blank(1216),
      ownership_key: blank(32),
    };
    return this.door.ask("quote", {
      body: { type: "quote_request", core, program: blank(0), input_bytes: 0n, colluders_per_mille: colludersPerMille },
    });
  }

  /** Seals, signs and sends the job. Returns its id once the node no longer needs this client to run it. */
  async submit(draft: Draft): Promise<string> {
    const prepared = await this.prepare(draft);
    if (prepared.job.core.program.kind === "function") await requireSold(this.door, prepared.job.core);
    return this.send(prepared);
  }

  /** The first half of `submit`, for programs that note the id before anything is paid. */
  async prepare(draft: Draft): Promise<Prepared> {
    const [{ core, input, code, name }, { caps }] = [this.#built(await this.#fitted(draft)), this.genesis];
    for (const [field, size, most] of [
      ["input", input.length, caps.input_bytes],
      ["program", code.length, caps.program_bytes],
    ] as const) {
      if (size > most)
        throw new TooLarge(`${size} bytes`, {
          field,
          limit: `${most} bytes, the cap of this network`,
          fix: "split it",
        });
    }
    const { vault } = this.#keys;
    const module = sealsModule(core) ? await sealModule(core, code, vault) : undefined;
    const sealed_modules = module ? [blobDigest(module.ciphertext)] : [];
    const sealed = await seal({ ...core, sealed_modules }, input, vault, module?.key);
    return { ...sealed, id: hex(valueDigest(sealed.job)), code: module?.ciphertext ?? code, name };
  }

  async send({ id, job, blob, kept, code, name }: Prepared): Promise<string> {
    const named = new Map([[hex(job.input_digest), blob]]);
    if (code.length) named.set(hex(job.core.sealed_modules?.[0] ?? job.core.program.digest), code);
    const blobs = job.core.disputes ? [] : await this.#upload(named); // the node has those of a jury
    const { signed, ...evidence } = this.#signed(job);
    const [orders, wait_ms] = [
      [{ job: signed, key: "", name, kept, wrap: new Uint8Array() }],
      kept.length ? DRAW_WAIT_MS : 0n,
    ];
    const accepted = await this.door.ask("submit", {
      body: { type: "submission", orders, ...evidence, blobs, wait_ms },
    });
    need(same(accepted.jobs.map(hex), [id]), "the node answered with another job id");
    if (kept.length)
      await this.#giveKeys({ job, keys: await this.#keys.keysOf(job, { kept, granted: [] }) }, accepted.draws);
    return id;
  }

  /** Waits until the job is settled. Throws the JobError that ended a job without a result, or UnsentFiles. */
  async wait(job: string, { signal, ...acceptance }: Patience & Acceptance = {}): Promise<Result> {
    let view = await this.#view(job, signal);
    const [id, known] = [view.job, await this.#known(view.job, signal)];
    // The process that submitted it may have died before the draw.
    if (known.keys?.inputSecret && !view.round && !hasEnded(view)) await this.#giveKeys(known, null, signal);
    const body: v.Await = { type: "await", jobs: [idOf(id, "job")], wait_ms: WAIT_MS, final: true, results: false };
    while (!view.settled) {
      [view] = (await this.door.ask("wait", { body }, signal)).jobs;
      need(view?.job === id, "the node answered about another job");
    }
    return new Result(known.job, ...(await this.#opened(view, known, "result", signal)), view, acceptance);
  }

  /** The result without waiting. Throws NotFinished or UnsentFiles. */
  async result(job: string, acceptance: Acceptance = {}): Promise<Result> {
    const view = await this.#view(job);
    const known = await this.#known(view.job);
    return new Result(known.job, ...(await this.#opened(view, known, "result")), view, acceptance);
  }

  /** What the program wrote to standard error, as the members agreed. It may hold control characters. */
  async logs(job: string): Promise<string> {
    const view = await this.#view(job);
    const known = await this.#known(view.job);
    const [, plain] = await this.#opened(view, known, "log");
    return new TextDecoder().decode(
      known.job.core.elements > 1 ? joined(decode("array_log", plain).logs) : decode("log", plain).stderr,
    );
  }

  /** The live log, until the job has ended. Nobody has voted on it, and the last second is only in the result. */
  async *follow(job: string, { signal }: Patience = {}): AsyncGenerator<LiveText> {
    const id = (await this.#view(job, signal)).job;
    const [known, read] = [await this.#known(id, signal), { stdout: 0n, stderr: 0n }];
    for (; ; await pause(500, signal)) {
      const { agreement, parts, ended } = await this.door.ask("live", { job: id, ...read }, signal);
      for (const { node, stream, end, data } of parts) {
        const from = { agreement: idOf(agreement, "agreement"), sender: idOf(node, "node"), role: "live" } as const;
        const [plain, fresh] = [await opened(known, from, data).catch(unlessBadSeal), Number(end - read[stream])];
        if (!plain?.length || fresh <= 0) continue;
        read[stream] = end;
        yield { stream, skipped: Math.max(0, fresh - plain.length), data: plain.subarray(-fresh) };
      }
      if (ended) return;
    }
  }

  /** The state at each change, until the job is settled. */
  async *watch(job: string, { signal }: Patience = {}): AsyncGenerator<v.JobView> {
    for await (const view of this.door.follow("events", { job }, signal)) {
      yield view;
      if (view.settled) return;
    }
  }

  status(job: string): Promise<v.JobView> {
    return this.#view(job);
  }

  /** Seals files, by their paths, and sends them once for many jobs. Keep the answer secret: it has their key. */
  addData(files: Record<string, Data>): Promise<v.DataSet> {
    return addData(this.door, files);
  }

  /** The node deletes a set of `addData` as soon as no job needs it. */
  removeData(data: v.DataSet): Promise<void> {
    return removeData(this.door, data);
  }

  /** Newest first. Give `next` of the answer as the `cursor` of the following page. */
  list(filter: v.Verbs["listing"]["takes"] = {}): Promise<v.JobList> {
    return this.door.ask("listing", filter);
  }

  /** Returns once the program no longer runs anywhere. */
  cancel(job: string): Promise<v.JobView> {
    return this.door.ask("cancel", { job });
  }

  /** The receipt of this job, for `verify`. */
  async receipt(job: string): Promise<v.Receipt> {
    const receipt = await this.door.ask("receipt", { job });
    need(hex(digest("job", receipt.job.body)).startsWith(job), "the node sent the receipt of another job");
    return receipt;
  }

  /** Puts what `quorate contract build` has made on the ledger, and returns its id. A quorum runs each call. */
  async deploy(program: Bytes, { state = EMPTY_STATE, replicas = 4, threshold = 0 } = {}): Promise<string> {
    const [contract, proof] = [contractOf(program), agreedProof(proofOf(replicas, threshold), this.genesis)];
    if (!same(blobDigest(state), contract.state))
      throw new InvalidField("not the first state that the contract declares", {
        field: "state",
        fix: "give that one",
      });
    const { network, requester: deployer } = this.#parties;
    const { signed, ...evidence } = this.#signed({
      type: "deployment",
      network,
      deployer,
      contract,
      proof,
      nonce: random(32),
    });
    await this.door.ask("deploy", { body: { type: "deploy_order", deployment: signed, ...evidence, program, state } });
    return hex(digest("deployment", signed.body));
  }

  /** The head of a contract, for `call`. `accounts` are ids of 16 bytes whose balances the call may read. */
  async contract(id: string, ...accounts: Bytes[]): Promise<v.ContractHead> {
    const [network, contract] = [idOf(this.network, "network"), idOf(id, "contract")];
    const told = await this.door.ask("contract", { body: { type: "ask_contract", network, contract, accounts } });
    const carried = this.genesis.contracts?.find((one) => same(one.contract, contract));
    const deployment = carried ? valueDigest(carried.deployment) : contract;
    need(
      told.head && same([told.contract, valueDigest(told.head.deployment)], [contract, deployment]),
      "the node sent the head of another contract",
    );
    return told;
  }

  async contractState(id: string): Promise<[key: Bytes, value: Bytes][]> {
    return decodeState(await this.#blob((await this.contract(id)).head!.state));
  }

  /** Who offers what, the median prices, and the open auctions. */
  market(filter: v.Verbs["market"]["takes"] = {}): Promise<v.MarketView> {
    return this.door.ask("market", filter);
  }

  /** Credits, score and last movements: your own, or those of the member with this name or id. */
  async account(who?: string): Promise<v.AccountView> {
    return this.door.ask("account", { account: who ?? hex(this.#keys.identity.id) });
  }

  /** Puts credits aside for the provider with this name or id. They then pay for your jobs with `trust()`. */
  async openChannel(provider: string, micro: Amount): Promise<v.ChannelView> {
    const amount = whole(micro, "amount");
    if (amount < 1n) throw new InvalidField(`${amount}`, { field: "amount", limit: "at least 1", fix: "give more" });
    const opening = channelOpening(this.#parties, await providerNamed(this.door, provider), amount);
    const { signed, stamps, bundles } = this.#signed(opening);
    return this.door.ask("open_channel", {
      body: { type: "money_order", transaction: signed, stamp: stamps[0], bundle: bundles[0] },
    });
  }

  /** The channels that have not ended, the oldest first. */
  async channels(): Promise<readonly v.ChannelView[]> {
    return (await this.door.ask("channels", {})).channels;
  }

  /** Closes the channel whose id begins so. If its `stage` is not `ended` yet, the node goes on by itself. */
  closeChannel(channel: string): Promise<v.ChannelView> {
    return this.door.ask("close_channel", { channel });
  }

  /** Has a settled public job judged, and returns the id of the jury's job. Unless it refutes, you pay the jury, and
   * beside the budget one bond for each accused member. */
  async dispute(job: string, budgetMicro: Amount = BUDGET_MICRO): Promise<string> {
    const [parties, budget] = [this.#parties, whole(budgetMicro, "budget")];
    const jury = juryJob(job, (await this.door.ask("case", { job })).case, parties, this.genesis, budget);
    const name = `jury of ${hex(jury.core.disputes!.job).slice(0, 8)}`;
    return this.send({ id: hex(valueDigest(jury)), job: jury, blob: NONE, kept: NONE, code: NONE, name });
  }

  /** Your services, or those of the account with this whole id. One that has ended stays until its money is back. */
  async services(account?: string): Promise<v.ServiceRecord[]> {
    return servicesOf(this.door, account ?? hex(this.#keys.identity.id));
  }

  /** Members, leader and money of anybody's service, as the node tells them. */
  service(name: string): Promise<v.ServiceRecord> {
    return serviceNamed(this.door, name);
  }

  /** Sends a request to anybody's service. The node reads request and reply. A status such as 500 is no error. */
  visit(name: string, request: ServiceRequest = {}): Promise<ServiceReply> {
    return visit(this.door, name, request);
  }

  get #keys(): Keyring {
    if (this.#keyring) return this.#keyring;
    throw new MissingKey("a token can neither sign nor open", { field: "identity", fix: "connect with an identity" });
  }

  get #parties() {
    return { network: idOf(this.network, "network"), requester: this.#keys.identity.id, node: this.#node };
  }

  #built(draft: Draft) {
    return draft.build(this.#parties, BigInt(Date.now()), this.genesis);
  }

  #signed(value: v.Job | v.Deployment | v.OpenChannel) {
    const { signed, stamp } = signAlone(this.#keys.identity, this.#parties.network, value);
    return { signed, stamps: [stamp], bundles: [this.#keys.identity.bundle] };
  }

  /** Sends the large blobs that the node lacks, and returns the small ones for the submission itself. */
  async #upload(blobs: Map<string, Bytes>): Promise<Bytes[]> {
    const small = [];
    for (const [digest, body] of blobs) {
      if (body.length <= INLINE_BYTES_MAX) small.push(body);
      else if ((await this.door.ask("missing_blobs", { body: { digests: [digest] } })).digests.length)
        await this.door.ask("put_blob", { digest, body });
    }
    return small;
  }

  /** Returns when the members have their keys. If the draw does not verify, nobody gets one. */
  async #giveKeys({ job, keys }: KnownJob, answer: v.Draws | null, signal?: AbortSignal): Promise<void> {
    const id = valueDigest(job);
    while (!answer?.draws.length) {
      const view = await this.#view(hex(id), signal);
      if (view.round) return;
      if (hasEnded(view)) throw endOf(view);
      answer = await this.door.ask("draws", { body: { type: "job_ids", jobs: [id], wait_ms: DRAW_WAIT_MS } }, signal);
    }
    let wraps;
    try {
      wraps = await wrapsFor(checkDraw(answer, job, this.genesis), job, keys!.inputSecret!);
    } catch (fault) {
      await Promise.allSettled([this.cancel(hex(id))]);
      throw fault;
    }
    await this.door.ask("wrap", { body: { type: "wraps", jobs: [{ job: id, wraps, evidence: [] }] } }, signal);
  }

  async #view(job: string, signal?: AbortSignal): Promise<v.JobView> {
    const view = await this.door.ask("status", { job }, signal);
    need(view.job.startsWith(job), "the node answered about another job");
    return view;
  }

  /** The job itself says whether it is private. Otherwise a node could pass off any bytes as a public result. */
  async #known(id: string, signal?: AbortSignal): Promise<KnownJob> {
    const secrets = await this.door.ask("job_secrets", { job: id }, signal);
    need(hex(digest("job", secrets.body)) === id, "the node sent another job");
    const job = decode("job", secrets.body);
    if (job.core.split)
      throw new MissingTail("it holds activations, not the answer", {
        field: "result",
        fix: "open it where the job was sent",
      });
    if (job.core.privacy.length)
      throw new PolicyRefused(`this package opens no job on ${job.core.privacy}`, {
        field: "privacy",
        fix: "use Python",
      });
    return { job, keys: job.core.privacy_level === "public" ? null : await this.#keys.keysOf(job, secrets) };
  }

  async #opened(
    view: v.JobView,
    known: KnownJob,
    role: "result" | "log",
    signal?: AbortSignal,
  ): Promise<[v.Outcome, Bytes]> {
    if (known.job.core.proof.method === "stark")
      throw new PolicyRefused(NO_VERIFIER, {
        field: "proof",
        fix: "open the result with quorate result, or in Python",
      });
    if (known.job.core.votes_on_files)
      throw new PolicyRefused(
        "the job votes only on named files, and this SDK cannot keep its unchecked output apart",
        {
          field: "vote_on",
          fix: "open the result with quorate result, or in Python",
        },
      );
    if (!hasEnded(view)) throw new NotFinished(`the job is ${view.doing}`, { field: "job", fix: "wait for it" });
    if (!view.agreed || ["StateConflict", "TransferRefused"].includes(view.error)) throw endOf(view);
    const outcome = await this.door.ask("result", { job: view.job }, signal);
    return [outcome, await firstGood(known, outcome, role, (address) => this.#blob(address, signal))];
  }

  async #blob(address: Bytes, signal?: AbortSignal): Promise<Bytes> {
    const data = await this.door.ask("get_blob", { digest: hex(address) }, signal);
    need(same(blobDigest(data), address), "the bytes do not match their digest");
    return data;
  }
}
