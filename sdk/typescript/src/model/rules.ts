/** What the fields of a type demand of each other, for the types in receipts and jobs. values.json says it in words. */
import type * as v from "../generated/values.js";
import { WORDS } from "../generated/words.js";
import { AMOUNT_MAX, max, sum } from "./amounts.js";
import { MIB, allDiffer, among, hex, isSortedSet, same, utf8 } from "./bytes.js";

type Rule = [field: string, holds: boolean, limit: string];

export const SHORT_ID_BYTES = 16;
export const ARRAY_OUTPUT_BYTES_MAX = BigInt(64 * MIB);
export const PLAIN: v.Resources = { cpu_cores: 1, storage_bytes: 0n, bandwidth_bytes_per_s: 0n, gpu_units: 0 };
const MEDIA = /^([a-z0-9][a-z0-9!#$&^_.+-]{0,62}\/[a-z0-9][a-z0-9!#$&^_.+-]{0,62})?$/;
const NAME = /^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$/;
const CAUSE_WORD = /^[A-Za-z0-9_][A-Za-z0-9._@-]*$/;
const FUNCTION_NAME = /^[A-Za-z_][A-Za-z0-9_]{0,31}$/;
const PUBLIC_BYTES: Record<v.KeyBundle["suite"], [number, number]> = {
  ed25519: [32, 0],
  "ml-dsa-44": [0, 1312],
  "ml-dsa-65": [0, 1952],
  "ml-dsa-87": [0, 2592],
  "ed25519+ml-dsa-65": [32, 1952],
};

/** The most fuel that the whole job can be billed for. */
export const fuelMost = ({ elements, limits }: v.JobCore): bigint =>
  elements > 1 ? BigInt(elements) * max(limits.fuel, 100_000n) : limits.fuel;

const positive = (amounts: Record<string, bigint>): Rule[] =>
  Object.entries(amounts).map(([name, amount]) => [name, amount >= 1n, "at least 1"]);

const onlyIfPrivate = (core: v.JobCore, field: string, data: Uint8Array): Rule => [
  field,
  data.length > 0 === (core.privacy_level === "private"),
  "in a private job and in no other",
];

function ofContract(contract: v.Contract): Rule[] {
  const [size, memory, state, cycles] = WORDS.contract_limits[contract.wasm_tier];
  return [
    [
      "wasm_tier",
      (contract.kind === "bytecode") === (contract.wasm_tier === "none"),
      "none for bytecode, and only then",
    ],
    ["size_bytes", contract.size_bytes >= 1 && contract.size_bytes <= size, `1 to ${size}`],
    ["max_memory_bytes", contract.max_memory_bytes <= memory, `${memory}`],
    ["max_state_bytes", contract.max_state_bytes <= state, `${state}`],
    ["max_cycles", contract.max_cycles >= 1 && (!cycles || contract.max_cycles <= cycles), "1 to those of its tier"],
    ["functions", isSortedSet(contract.functions.map(({ name }) => utf8(name))), "sorted, each name once"],
  ];
}

function ofCore(core: v.JobCore): Rule[] {
  const single = core.elements === 1;
  const plain = core.privacy_level === "public" && !core.privacy.length && single && !core.arguments.length;
  return [
    ["input_media", MEDIA.test(core.input_media), "type/subtype in lower case"],
    ["output_media", MEDIA.test(core.output_media), "type/subtype in lower case"],
    ["privacy", isSortedSet(core.privacy), "a sorted set"],
    ["labels", !core.cause || Object.values(core.labels).every(Boolean), "all given in a job with a cause"],
    ["split", !!core.split === core.privacy.includes("split"), "for privacy split and nothing else"],
    onlyIfPrivate(core, "result_key", core.result_key),
    onlyIfPrivate(core, "ownership_key", core.ownership_key),
    ["call", !!core.call === (core.program.profile === "contract"), "for a contract and nothing else"],
    ["call", !core.call || plain, "public, with one element and no arguments"],
    ["fuel", single || fuelMost(core) <= 1n << 62n, "2^62 for all elements"],
    [
      "output_bytes",
      single || BigInt(core.elements) * core.limits.output_bytes <= ARRAY_OUTPUT_BYTES_MAX,
      "64 MiB in all",
    ],
  ];
}

function ofCall({ balances, contract, deposit_micro }: v.ContractCall): Rule[] {
  const own = balances.find(({ account }) => same(account, contract.subarray(0, SHORT_ID_BYTES)));
  return [
    ["balances", isSortedSet(balances.map(({ account }) => account)), "sorted, each account once"],
    ["balances", !!own && own.amount_micro >= deposit_micro, "with the contract's own, which includes the deposit"],
    ["balances", sum(balances.map((each) => each.amount_micro)) <= AMOUNT_MAX, "below 2^63 in all"],
  ];
}

function ofWorkspace({ name, environment, files }: v.Workspace): Rule[] {
  const paths = files.map(({ path }) => path);
  const folders = paths.map((path) => `${path}/`).sort();
  const isName = (part: string) => !/^\.{0,2}$|\0/.test(part) && utf8(part).length <= 255;
  const isPath = (path: string) =>
    utf8(path).length <= 1024 && path.split("/").every((part, at) => at < 32 && isName(part));
  return [
    ["files", paths.every(isPath), "relative paths without `..`: 1024 bytes, 32 names of 255 bytes"],
    ["files", !folders.some((path) => /^(dev|resume|tmp|usr)\//.test(path)), "nothing under dev, resume, tmp or usr"],
    ["files", isSortedSet(paths), "sorted, each path once"],
    ["files", !folders.some((path, at) => at && path.startsWith(folders[at - 1])), "no file that is also a folder"],
    ["name", !name.includes("\0"), "no NUL byte"],
    ["environment", environment.every((entry) => /^[^=\0]+=[^\0]*$/.test(entry)), "NAME=value, without NUL bytes"],
  ];
}

function ofProposal({ owners, operators, least }: v.OwnersProposal): Rule[] {
  const [names, accounts] = [owners.map(({ name }) => name), owners.map(({ account }) => hex(account))];
  return [
    ["owners", names.every((name) => NAME.test(name)), "names such as acme-1"],
    ["owners", allDiffer(names) && allDiffer(accounts), "each name and each key once"],
    ["operators", operators.every((name) => NAME.test(name)), "names such as acme-1"],
    ["operators", operators.length === 3 && isSortedSet(operators), "a sorted set of 3"],
    ["least", least >= 2n && least <= owners.length, "2 to the number of owners"],
  ];
}

export const RULES: Record<string, ((item: never) => Rule[]) | undefined> = {
  JobLimits: positive,
  Timeouts: ({ prove_ms: _, wait_ms: __, ...others }: v.Timeouts) => positive(others),
  Prices: ({ prove_micro: amounts }: v.Prices) => [
    [
      "prove_micro",
      [0, 5].includes(amounts.length) && amounts.every((amount, at) => !at || amounts[at - 1] <= amount),
      "none, or 5 that never fall",
    ],
  ],
  StarkStatement: ({ rows }: v.StarkStatement) => [["rows", Math.log2(rows) % 2 === 0, "a power of four"]],
  Contract: ofContract,
  FunctionSignature: ({ name, parameters }: v.FunctionSignature) => [
    ["name", FUNCTION_NAME.test(name), "letters, digits and _"],
    ["parameters", allDiffer(parameters.map((one) => one.name)), "each name once"],
  ],
  Parameter: ({ name }: v.Parameter) => [["name", FUNCTION_NAME.test(name), "letters, digits and _"]],
  JobCore: ofCore,
  Cause: (cause: v.Cause) =>
    [cause.clause, cause.case, cause.step, cause.policy || "none"].map((word) => [
      "cause",
      CAUSE_WORD.test(word),
      "letters, digits and ._@-",
    ]),
  SplitTerms: ({ mode, epsilon_milli, delta_ppb, follows }: v.SplitTerms) => [
    [
      "epsilon_milli",
      [epsilon_milli, delta_ppb].every((n) => n > 0 === (mode === "bottleneck")),
      "for a bottleneck only",
    ],
    ["follows", [0, 32].includes(follows.length), "0 or 32 bytes"],
  ],
  ContractCall: ofCall,
  Workspace: ofWorkspace,
  OwnersProposal: ofProposal,
  Consent: ({ parts }: v.Consent) => [["parts", parts.length === 3, "3"]],
  Job: (job: v.Job) =>
    (["pedersen", "salted", "key_commitment", "out_key_commitment", "ownership_proof"] as const).map((field) =>
      onlyIfPrivate(job.core, field, job[field]),
    ),
  KeyBundle: ({ suite, ed25519, ml_dsa }: v.KeyBundle) => [
    ["suite", same([ed25519.length, ml_dsa.length], PUBLIC_BYTES[suite]), "keys of its sizes"],
  ],
  Genesis: ({ threshold: [part, whole] }: v.Genesis) => [
    ["threshold", whole < 2n * part && part <= whole, "more than half, at most all"],
  ],
  Proof: ({ threshold, replicas }: v.Proof) => [
    ["threshold", !threshold || (replicas < 2 * threshold && threshold <= replicas), "more than half, at most all"],
  ],
  Program: ({ entry, digest, dependencies, given, profile }: v.Program) => [
    ["entry", entry !== "", "not empty"],
    ["dependencies", isSortedSet(dependencies) && !among(dependencies, digest), "a sorted set without the program"],
    ["dependencies", profile !== "contract" || !dependencies.length, "none for a contract"],
    ["given", isSortedSet(given), "a sorted set"],
  ],
  ClaimBody: ({ evidence }: v.ClaimBody) => [["evidence", [0, 32].includes(evidence.length), "0 or 32 bytes"]],
  CallOutcome: (call: v.CallOutcome) =>
    (["results", "logs", "emitted", "changes", "transfers"] as const).map((field) => [
      field,
      call.status === "ok" || !call[field].length,
      "only if ok",
    ]),
};
