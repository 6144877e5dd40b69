/** What the client does for the market: it looks for a function, opens a channel, and makes the job of a jury. */
import { digest, random } from "../crypto/digests.js";
import {
  InexactFunction,
  NoSuchFunction,
  NotDisputable,
  UnaffordableJob,
  UnknownAccount,
} from "../generated/errors.js";
import type * as v from "../generated/values.js";
import { max, min } from "../model/amounts.js";
import { type Bytes, NONE, distinct, hex, idOf } from "../model/bytes.js";
import { decode } from "../model/codec.js";
import { PLAIN } from "../model/rules.js";
import { THIN_POOL } from "../rules/check.js";
import { need } from "../rules/need.js";
import type { Door } from "./door.js";
import { NO_DEMANDS, TRUST } from "./draft.js";
import { DAY_MS, SLOT_WAIT_MS, extendTransferMs, untilStartMs } from "./slot-waits.js";

type Parties = Pick<v.JobCore, "network" | "requester" | "node">;

const ID_DIGITS_MIN = 8;
const ORDER_VALID_MS = 600_000n;

/** Only the offers say whether somebody sells a function, and whether providers can vote on it. */
export async function requireSold(door: Door, asked: v.JobCore): Promise<void> {
  const demands = { ...asked.demands, allow: asked.demands.allow.filter((word) => word !== THIN_POOL) };
  const core: v.JobCore = { ...asked, program: { ...asked.program, profile: "pure" }, proof: TRUST, demands };
  const { offers, removed } = await door.ask("quote", {
    body: { type: "quote_request", core, program: NONE, input_bytes: 0n, colluders_per_mille: 0 },
  });
  const { entry: name, profile } = asked.program;
  if (!offers.length && removed.every((line) => line.startsWith("rule capability ")))
    throw new NoSuchFunction(`no provider sells ${name}`, { field: "function", fix: "market() shows what is sold" });
  if (profile === "repeatable" && offers.length && !offers.some(({ is_exact }) => is_exact))
    throw new InexactFunction(`the results of ${name} differ between machines`, {
      field: "proof",
      limit: "one provider",
      fix: "use trust()",
    });
}

/** One seller must not be able to prevent the check of a function. */
export function isMostlyExact(offers: readonly v.OfferLine[]): boolean {
  const operatorsOf = (some: readonly v.OfferLine[]) => distinct(some.map(({ operator }) => operator)).length;
  return 2 * operatorsOf(offers.filter(({ is_exact }) => is_exact)) > operatorsOf(offers);
}

/** Only for a name or a short id does the client believe its node. */
export async function providerNamed(door: Door, text: string): Promise<Bytes> {
  if (text.length === 64) return idOf(text, "provider");
  const found = (await door.ask("providers", {})).providers.filter(
    ({ name, node }) => name === text || (text.length >= ID_DIGITS_MIN && node.startsWith(text)),
  );
  if (text && found.length === 1) return idOf(found[0].node, "provider");
  throw new UnknownAccount(`${JSON.stringify(text.slice(0, 64))} fits ${found.length || "none"} of the providers`, {
    field: "provider",
    fix: "give a whole id, or a name that market() shows",
  });
}

export function channelOpening({ network, node }: Parties, payee: Bytes, amount_micro: bigint): v.OpenChannel {
  const expires_ms = BigInt(Date.now()) + ORDER_VALID_MS;
  return { type: "open_channel", network, node, payee, amount_micro, expires_ms, nonce: random(32) };
}

/** The copy of a disputed job. It has at least the usual time, or a cheat could set clocks that no jury meets. */
export function juryJob(
  named: string,
  told: v.Case | null,
  parties: Parties,
  genesis: v.Genesis,
  budget: bigint,
): v.Job {
  need(told && hex(digest("job", told.job)).startsWith(named), "the node has shown another job");
  const first = decode("job", told.job);
  if (first.core.privacy_level === "private")
    throw new NotDisputable("the job is private, and this SDK cannot give its key to a jury", {
      field: "job",
      fix: "run quorate dispute JOB --disclose-to-jury",
    });
  const most = BigInt(told.proof.replicas) * (told.price_max_micro + told.attempt_max_micro);
  // The ledger wants the pledge within the budget only for a named bond.
  const { surety_micro, members } = told.dispute;
  const pledge = surety_micro ? (genesis.bond_micro + surety_micro) * BigInt(members.length) : 0n;
  if (most + pledge > budget)
    throw new UnaffordableJob(`the jury may cost up to ${most + pledge} micro-credits`, {
      field: "budget",
      limit: `${budget}`,
      fix: `give a budget of ${most + pledge}`,
    });
  const { program, limits, timeouts, resources } = first.core;
  const run_ms = max(limits.run_ms, min(program.wasm_tier === "light" ? 5_000n : 30_000n, genesis.caps.limits.run_ms));
  const least: v.Timeouts = {
    match_ms: 30_000n,
    transfer_ms: 300_000n,
    run_ms: max(run_ms, timeouts.run_ms),
    verify_ms: 60_000n,
    prove_ms: 0n,
  };
  const waitMs = extendTransferMs(least, told.proof, genesis, false);
  const core: v.JobCore = {
    ...first.core,
    ...parties,
    disputes: told.dispute,
    proof: told.proof,
    limits: { ...limits, run_ms },
    timeouts: { ...least, transfer_ms: untilStartMs(timeouts) > SLOT_WAIT_MS ? untilStartMs(timeouts) : waitMs },
    // A juror may raise its price before the escrow opens.
    budget_micro: min(budget, 2n * most + pledge),
    expires_ms: BigInt(Date.now()) + DAY_MS + timeouts.run_ms,
    nonce: random(32),
    // Nobody may choose a jury.
    resources: { ...PLAIN, storage_bytes: resources.storage_bytes },
    regions: [],
    demands: NO_DEMANDS,
    buy: null,
  };
  return { ...first, core };
}
