/** A draft is a job before it is sealed. It never changes: each method returns a new one. */
import { hexToBytes } from "@noble/hashes/utils.js";
import { useOf } from "../crypto/data.js";
import { random } from "../crypto/digests.js";
import {
  ContradictoryOptions,
  InvalidField,
  PolicyRefused,
  UnknownFunction,
  WrongArguments,
} from "../generated/errors.js";
import { RUNTIMES } from "../generated/programs.js";
import type * as v from "../generated/values.js";
import { max, min } from "../model/amounts.js";
import { type Bytes, MIB, NONE, compare, same, utf8 } from "../model/bytes.js";
import { decode, encode } from "../model/codec.js";
import { ARRAY_OUTPUT_BYTES_MAX, PLAIN, SHORT_ID_BYTES } from "../model/rules.js";
import { countEnough, isCheck } from "../rules/check.js";
import { GIVEN, programOf, wasmProgram } from "./programs.js";
import type { OpenCore } from "./sealing.js";
import { extendTransferMs, untilStartMs } from "./slot-waits.js";
import { STARTER_FUEL, starterFor } from "./starter.js";

export type Amount = number | bigint;
export type Data = Bytes | string;
type Amounts<T> = { readonly [name in keyof T]?: Amount };

interface Work {
  readonly program: v.Program;
  /** Empty if the node has it. */
  readonly code: Bytes;
  readonly limits?: Partial<v.JobLimits>;
  readonly script?: Bytes;
  readonly called?: { call: v.ContractCall; input: Bytes; proof: v.Proof };
}

interface Choices {
  input?: { level: "public" | "private"; items: Bytes[] };
  files?: Record<string, Data>;
  data?: v.DataSet[];
  environment?: Record<string, string>;
  arguments?: string[];
  seed?: Bytes;
  proof?: v.Proof;
  limits?: Partial<v.JobLimits>;
  timeouts?: Partial<Clocks>;
  demands?: Partial<v.Demands>;
  regions?: string[];
  budget?: bigint;
  buy?: v.Buy;
  name?: string;
  isTight?: boolean;
}

/** In `demands.allow`, it lets a sealed job run on a provider's Ray cluster. It does not enter the signed job. */
const RAY = "ray";
const SCRIPT = "main.py";
const SCRIPT_FUEL = 10n ** 11n;
export const BUDGET_MICRO = 100_000_000n;
/** The fuel that a function is billed for in 30 s. */
const FUNCTION_FUEL = 15n * 10n ** 10n;
/** This package sends no job that is proved. */
type Clocks = Omit<v.Timeouts, "prove_ms">;

export const CONFIRM: v.Proof = { method: "confirm", replicas: 3, threshold: 0, one_in: 1 };
const RERUN: v.Proof = { method: "rerun", replicas: 1, threshold: 0, one_in: 10 };
export const TRUST: v.Proof = { ...RERUN, method: "trust" };
// prettier-ignore
export const NO_DEMANDS: v.Demands = {
  require_post_quantum: false, jail_layers_min: [], allow: [], reputation_min: 0, operators: [], shunned: [],
  no_ray: false,
  enclave_code: new Uint8Array(),
};

export function whole(amount: Amount, field: string): bigint {
  if (typeof amount === "bigint" || Number.isSafeInteger(amount)) return BigInt(amount);
  throw new InvalidField(`${amount} is no exact whole number`, {
    field,
    limit: "2^53 - 1 as a number",
    fix: "give a bigint",
  });
}

const wholes = (amounts: object) =>
  Object.fromEntries(Object.entries(amounts).map(([name, amount]) => [name, whole(amount, name)]));

function bytesOf(data: Data, field: string): Bytes {
  if (typeof data === "string") return utf8(data);
  if (data instanceof Uint8Array) return data;
  throw new InvalidField("neither bytes nor text", { field, fix: "give a Uint8Array or a string" });
}

export const inOrder = (files: [string, Data][]): v.RunFile[] =>
  files
    .map(([path, data]) => ({ path, content: bytesOf(data, "files") }))
    .sort((one, other) => compare(one.path, other.path));

export function proofOf(replicas: number, threshold: number): v.Proof {
  if (replicas > 1) return { method: "quorum", replicas, threshold, one_in: 1 };
  throw new InvalidField(`${replicas}`, { field: "replicas", limit: "2 to 64", fix: "use trust() for one provider" });
}

/** A job that runs a WebAssembly module: a WASI command, or the function `entry` of a module without imports. */
export function job(module: Bytes, entry = ""): Draft {
  return new Draft({ program: wasmProgram(module, entry), code: module });
}

/** A job that runs a Python script on a runtime that the providers have. The script is as private as the input. */
export function python(source: Data, runtime: keyof typeof RUNTIMES = "python"): Draft {
  if (!Object.hasOwn(RUNTIMES, runtime))
    throw new InvalidField(`none is called ${runtime}`, { field: "runtime", limit: Object.keys(RUNTIMES).join(", ") });
  const code = hexToBytes(RUNTIMES[runtime]);
  const { name, version, memory_bytes_min } = decode("runtime", code);
  const program = programOf(code, { kind: "runtime", profile: "command", entry: `${name} ${version}`, given: GIVEN });
  const limits = { memory_bytes: max(memory_bytes_min, BigInt(256 * MIB)), fuel: SCRIPT_FUEL, run_ms: 300_000n };
  return new Draft({ program, code, limits, script: bytesOf(source, "source") });
}

/** A job that calls a function that providers sell. An exact one is checked, and one provider runs any other. */
export function sold(name: string): Draft {
  if (!/^[a-z][a-z0-9_-]{0,39}$/.test(name))
    throw new InvalidField("not the name of a function", {
      field: "function",
      limit: "1 to 40 small letters, digits, - and _, with a letter first",
      fix: "market() shows the names",
    });
  const code = utf8(name);
  const program = programOf(code, { kind: "function", profile: "pure", entry: name, given: [] });
  return new Draft({ program, code, limits: { memory_bytes: BigInt(256 * MIB), fuel: FUNCTION_FUEL } });
}

/** A call of a contract, on the head that `Client.contract` has returned. A call is public. */
export function call(
  told: v.ContractHead,
  entry: string,
  given: readonly (Amount | Data)[] = [],
  depositMicro: Amount = 0,
): Draft {
  const { deployment, state, version, balance_micro, panel } = told.head!;
  const { kind, program: digest, size_bytes, wasm_tier, functions, max_memory_bytes, max_cycles } = deployment.contract;
  const [account, deposit_micro] = [told.contract.subarray(0, SHORT_ID_BYTES), whole(depositMicro, "deposit")];
  const balances = [
    ...told.balances.filter((each) => !same(each.account, account)),
    { account, amount_micro: balance_micro + deposit_micro },
  ];
  balances.sort((one, other) => compare(one.account, other.account));
  return new Draft({
    program: {
      type: "program",
      kind,
      digest,
      size_bytes,
      profile: "contract",
      entry,
      wasm_tier,
      dependencies: [],
      given: [],
    },
    code: NONE,
    limits: {
      memory_bytes: max(65_536n, max_memory_bytes),
      fuel: min(max_cycles, 10n ** 9n),
      run_ms: wasm_tier === "light" ? 5_000n : 30_000n,
      output_bytes: 262_144n,
    },
    called: {
      call: {
        contract: told.contract,
        state,
        version,
        epoch: told.epoch,
        engine: panel.engine,
        deposit_micro,
        balances,
      },
      input: encode({ type: "call_arguments", values: argumentsFor(functions, entry, given) }),
      proof: deployment.proof,
    },
  });
}

function argumentsFor(
  functions: readonly v.FunctionSignature[],
  entry: string,
  given: readonly (Amount | Data)[],
): v.CallArgument[] {
  const { parameters } = functions.find(({ name }) => name === entry) ?? {};
  if (!parameters)
    throw new UnknownFunction(`the contract has no function ${entry}`, {
      field: "function",
      limit: functions.map(({ name }) => name).join(", "),
    });
  const values = given.map((each) =>
    typeof each === "number" || typeof each === "bigint"
      ? { number: whole(each, "arguments"), data: null }
      : { number: null, data: bytesOf(each, "arguments") },
  );
  if (values.length === parameters.length && parameters.every(({ kind }, at) => (kind === "int") === !values[at].data))
    return values;
  const limit = `${entry}(${parameters.map(({ name, kind }) => `${name}: ${kind}`).join(", ")})`;
  throw new WrongArguments("they do not fit the function", { field: "arguments", limit });
}

export class Draft {
  readonly #work: Work;
  readonly #chosen: Choices;

  /** Begin with `job`, `python`, `sold` or `call`. */
  constructor(work: Work, chosen: Choices = {}) {
    this.#work = work;
    this.#chosen = chosen;
  }

  /** Sealed, with commitment and ownership proof. The drawn providers can read it. Several inputs make an array. */
  privateInput(first: Data, ...more: Data[]): Draft {
    return this.#with("input", { level: "private", items: [first, ...more].map((data) => bytesOf(data, "input")) });
  }

  /** Everyone may read it, and the result. Several inputs make an array: one run for each, and one vote for all. */
  publicInput(first: Data, ...more: Data[]): Draft {
    return this.#with("input", { level: "public", items: [first, ...more].map((data) => bytesOf(data, "input")) });
  }

  /** Files in the working folder, by their paths. Like environment and arguments, they are as private as the input. */
  files(files: Record<string, Data>): Draft {
    return this.#with("files", files);
  }

  /** Data sets of `Client.addData`. Their keys are part of the input, and as private as it is. */
  data(...sets: v.DataSet[]): Draft {
    return this.#with("data", sets);
  }

  environment(variables: Record<string, string>): Draft {
    return this.#with("environment", variables);
  }

  arguments(...words: string[]): Draft {
    return this.#with("arguments", words);
  }

  /** The same random numbers in every job, so not fit for keys. By default, each job gets a fresh, private seed. */
  seed(number: Amount): Draft {
    return this.#with("seed", utf8(`${whole(number, "seed")}`));
  }

  /**
   * At least `count` operators must agree. With a `threshold`, `count` providers vote at once instead, and so many of
   * them must agree. 0 means the network's share.
   */
  replicas(count: number, threshold?: number): Draft {
    const vote = proofOf(count, threshold ?? 0);
    return this.#with("proof", threshold === undefined ? { ...CONFIRM, replicas: count } : vote);
  }

  /** One provider runs the job, and another one repeats one job in `oneIn`. */
  rerun(oneIn: number): Draft {
    return this.#with("proof", { ...RERUN, one_in: oneIn });
  }

  /** One provider runs the job, and nobody checks it. */
  trust(): Draft {
    return this.#with("proof", TRUST);
  }

  /** Hard limits of each run. */
  limits(limits: Amounts<v.JobLimits>): Draft {
    return this.#with("limits", wholes(limits));
  }

  timeouts(clocks: Amounts<Clocks>): Draft {
    return this.#with("timeouts", wholes(clocks));
  }

  demands(demands: Partial<v.Demands>): Draft {
    return this.#with("demands", demands);
  }

  regions(...names: string[]): Draft {
    return this.#with("regions", names);
  }

  /** The most that may be held for the job, in micro-credits, even if a dispute then stays undecided. */
  budget(micro: Amount): Draft {
    return this.#with("budget", whole(micro, "budget"));
  }

  /** Buys in an auction of up to 15 s: the lowest sealed bids win. */
  auction(): Draft {
    const none = { from_ms: 0n, until_ms: 0n, machines: 0 };
    return this.#with("buy", { way: "auction", price_micro: 0n, answer_ms: 15_000n, jobs: 1, ...none });
  }

  /** A name for lists of jobs. The node can read it. */
  name(name: string): Draft {
    return this.#with("name", name);
  }

  /** For the client: the ways to run it, the best and dearest first. A default vote has four members if it can. */
  variants(): Draft[] {
    const isOpenVote = !this.#chosen.proof && !this.#work.called && this.#proof.method === "quorum";
    const votes = isOpenVote ? [this.replicas(4, 3)] : [];
    return [...votes, this, ...(this.#starterFuel ? [this.#with("isTight", true)] : [])];
  }

  /** For the client: whether it calls a function that is checked if its sellers say that it is exact. */
  get isOpenFunction(): boolean {
    return this.#work.program.kind === "function" && !this.#chosen.proof && this.#suitsCheck;
  }

  /** For the client: whether the budget is the default of a check, which must be able to pay a majority. */
  get needsPoolSize(): boolean {
    return isCheck(this.#proof) && this.#chosen.budget === undefined;
  }

  /** For the client: the draft with such a budget for a pool of so many operators. */
  forPool(operators: number): Draft {
    const copies = this.#proof.replicas;
    return this.budget((BUDGET_MICRO * BigInt(Math.max(copies, countEnough(operators, copies)))) / BigInt(copies));
  }

  get #suitsCheck(): boolean {
    return !this.#chosen.buy && !this.#chosen.demands?.bond_micro;
  }

  /** Where a check cannot serve, the providers vote. */
  get #proof(): v.Proof {
    const [{ program, called }, named] = [this.#work, this.#chosen.proof];
    const proof = called?.proof ?? named ?? (program.kind === "function" ? TRUST : CONFIRM);
    if (!isCheck(proof) || this.#suitsCheck) return proof;
    return proofOf(proof.replicas, named ? 0 : proof.replicas);
  }

  get #starterFuel(): bigint {
    const { limits: { fuel = SCRIPT_FUEL } = {}, isTight } = this.#chosen;
    return this.#work.script && !isTight && fuel > 0n && fuel < SCRIPT_FUEL ? STARTER_FUEL : 0n;
  }

  /**
   * For the client: the job at one node, and the bytes that go with it. `genesis` limits its wait for free slots.
   */
  build(parties: Pick<v.JobCore, "network" | "requester" | "node">, nowMs: bigint, genesis?: v.Genesis) {
    const [{ program, code, called }, chosen] = [this.#work, this.#chosen];
    const [elements, { input, input_media }] = [chosen.input?.items.length ?? 1, this.#packed()];
    const { limits, timeouts: least } = this.#bounds(BigInt(elements));
    const isSold = program.kind === "function";
    const proof = this.#proof;
    if (called?.proof.replicas === 1 && !chosen.proof)
      throw new PolicyRefused("one provider alone decides this contract's results, state and money", {
        field: "proof",
        fix: "accept that with trust()",
      });
    let timeouts = least;
    if (chosen.timeouts?.wait_ms === 0n && chosen.timeouts.transfer_ms === undefined) {
      // Under a wait of 0, busy members would be replaced.
      throw new InvalidField("the wait for a slot cannot be zero", { field: "wait_ms", limit: "at least 1 ms" });
    }
    // A contract call has no substitutes, and must not take effect a day later.
    if (genesis && !called && chosen.timeouts?.transfer_ms === undefined && chosen.timeouts?.wait_ms === undefined) {
      const totalMs = extendTransferMs(least, proof, genesis, Boolean(chosen.demands?.bond_micro));
      timeouts = { ...least, wait_ms: totalMs - least.transfer_ms };
    }
    const lifeMs = timeouts.match_ms + 3n * (untilStartMs(timeouts) + timeouts.run_ms + timeouts.verify_ms) + 600_000n;
    const profile = isSold && proof.method !== "trust" ? "repeatable" : program.profile;
    const privacy_level = chosen.input?.level ?? (called ? "public" : "private");
    const { allow, no_ray, ...demands } = { ...NO_DEMANDS, ...chosen.demands };
    const staysOffRay = no_ray || (privacy_level === "private" && !allow.includes(RAY));
    // prettier-ignore
    const core: OpenCore = {
      type: "job_core", ...parties, program: { ...program, profile }, proof, elements, input_media, limits, timeouts,
      call: called?.call ?? null,
      privacy_level,
      budget_micro: chosen.budget ?? BUDGET_MICRO,
      data: (chosen.data ?? []).map(useOf),
      regions: chosen.regions ?? [],
      demands: { ...demands, allow: allow.filter((name) => name !== RAY), no_ray: staysOffRay },
      started_ms: nowMs, expires_ms: nowMs + lifeMs,
      arguments: [], output_media: "", resources: PLAIN, privacy: [], split: null, priority: 0,
      buy: chosen.buy ?? null, disputes: null, wrap_authority: "client", dispute_disclosure: "none",
      cause: null, labels: { region: "", domain: "", risk: "", data_class: "", purpose: "" },
    };
    return { core, input, code, name: chosen.name ?? "" };
  }

  #with<K extends keyof Choices>(field: K, choice: Choices[K]): Draft {
    if (field in this.#chosen) throw new ContradictoryOptions("given twice", { field, fix: "give it once" });
    const trustsContract = choice === TRUST && this.#work.called?.proof.replicas === 1;
    if (this.#work.called && !trustsContract && !["timeouts", "budget", "name"].includes(field))
      throw new ContradictoryOptions("given to a call of a contract", { field, fix: "leave it out" });
    const { kind, profile } = this.#work.program;
    if (kind === "function" && ["environment", "data", "seed"].includes(field))
      throw new ContradictoryOptions("given to a function", { field, fix: "leave it out" });
    if (kind === "wasm" && profile === "pure" && ["files", "environment", "arguments", "data"].includes(field)) {
      throw new ContradictoryOptions("a program without imports has none", {
        field,
        fix: "build it as a WASI command",
      });
    }
    return new Draft(this.#work, { ...this.#chosen, [field]: choice });
  }

  #packed(): { input: Bytes; input_media: string } {
    const [{ program, script, called }, chosen] = [this.#work, this.#chosen];
    const items = chosen.input?.items ?? [called?.input ?? NONE];
    const seed = program.given.includes("random") ? (chosen.seed ?? random(32)) : undefined;
    if (!seed && !script && !chosen.files && !chosen.environment && !chosen.arguments && !chosen.data)
      return { input: items.length > 1 ? encode({ type: "array_input", items }) : items[0], input_media: "" };
    const own = Object.entries(chosen.files ?? {}).concat(script ? [[SCRIPT, script]] : []);
    const starter = script && starterFor(inOrder(own), chosen.environment?.TZ, chosen.isTight);
    const files = inOrder(starter ? [...own, starter] : own);
    const environment = Object.entries(chosen.environment ?? {}).map((entry) => entry.join("="));
    const workspace = {
      name: starter?.[0] ?? (script ? SCRIPT : "program"),
      environment,
      files,
      data: chosen.data ?? [],
      ...(seed && { seed }),
    };
    const input = encode({ type: "run_input", workspace, arguments: chosen.arguments ?? [], inputs: items });
    return { input, input_media: "application/vnd.quorate.run-input+cbor" };
  }

  /** The defaults are those of `Job.builder()` in Python. The transfer clock also covers compiling. */
  #bounds(elements: bigint): Pick<v.JobCore, "limits" | "timeouts"> {
    const limits = {
      memory_bytes: BigInt(64 * MIB),
      fuel: elements > 1n ? 10n ** 9n : 10n ** 10n,
      run_ms: 30_000n,
      output_bytes: min(BigInt(MIB), ARRAY_OUTPUT_BYTES_MAX / elements),
      ...this.#work.limits,
      ...this.#chosen.limits,
    };
    limits.fuel += this.#starterFuel;
    const dataMs = (this.#chosen.data ?? []).reduce((sum, set) => sum + BigInt(useOf(set).size_bytes) / 1_000n, 0n);
    const transfer_ms = 300_000n + dataMs + 5_000n * BigInt(Math.floor(this.#work.code.length / MIB));
    const run_ms = max(limits.run_ms, min(elements * limits.run_ms, 600_000n));
    const match_ms = 30_000n + (this.#chosen.buy?.answer_ms ?? 0n);
    return {
      limits,
      timeouts: { match_ms, transfer_ms, run_ms, verify_ms: 60_000n, prove_ms: 0n, ...this.#chosen.timeouts },
    };
  }
}
