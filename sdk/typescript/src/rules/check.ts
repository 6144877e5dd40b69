/** The proof `confirm`: one operator delivers, and the others confirm it in an order that is drawn only then (R17). */
import { digest } from "../crypto/digests.js";
import type * as v from "../generated/values.js";
import { dividedUp } from "../model/amounts.js";
import { compare } from "../model/bytes.js";
import { carried } from "../model/sentences.js";
import { drawOrder } from "./selection.js";

export const CHECK_PROTOCOL = 16;
export const THIN_POOL = "thin-pool";
/** For how long after its end the offer of a sleeping provider can be used. */
const SLEEP_MS_MAX = 7n * 86_400_000n;
const CERTAIN_PPB = 10n ** 9n;
/** A receipt states its odds for one colluder in so many operators. */
const OPERATORS_PER_COLLUDER = 5;

/** `pool` has the heaviest entry of each operator, sorted by name. `drawn` is the ledger's second draw. */
export interface Check {
  readonly roster: v.Roster;
  readonly pool: readonly v.RosterEntry[];
  readonly copies: number;
  readonly allowsThinPool: boolean;
  readonly drawn?: v.ConfirmersDrawn;
}

export const isCheck = ({ method }: v.Proof): boolean => method === "confirm";

/** Until when an escrow with these terms can be opened on the offer. */
export const usableUntilMs = (offer: v.Offer, { proof }: v.Agreement): bigint =>
  offer.expires_ms + (isCheck(proof) ? SLEEP_MS_MAX : 0n);

/** Further machines do not raise an operator's chances. */
export function checkOf({ proof, demands }: v.JobCore, roster: v.Roster, drawn?: v.ConfirmersDrawn): Check {
  const byWeight = roster.entries.toSorted((one, other) => one.weight - other.weight);
  const heaviest = new Map(byWeight.map((entry) => [entry.operator, entry]));
  const pool = [...heaviest.values()].sort((one, other) => compare(one.operator, other.operator));
  return { roster, pool, copies: proof.replicas, allowsThinPool: demands.allow.includes(THIN_POOL), drawn };
}

/** How many agreeing operators of a pool need no order. */
export const countEnough = (operators: number, copies: number, isThin = false): number =>
  Math.max(Math.floor(operators / (isThin ? 3 : 2)) + 1, Math.min(copies, operators));

/** `countEnough`, while nobody differs. */
export const enoughFor = ({ pool, copies, allowsThinPool }: Check): number =>
  countEnough(pool.length, copies, allowsThinPool);

/** Whether, in some first part of the drawn order, those that agree outnumber the others by `copies` - 1. */
export function isConfirmed({ pool, copies, drawn }: Check, lead: string, agreeing: readonly string[]): boolean {
  if (!drawn) return false;
  const others = pool.filter(({ operator }) => operator !== lead);
  let margin = 0;
  return drawOrder(others, digest("confirmers", drawn.agreement, drawn.beacon)).some(
    ({ operator }) => (margin += agreeing.includes(operator) ? 1 : -1) === copies - 1,
  );
}

/** The odds in a trust list. They follow from the roster, because the requester's node chose its weights. */
export function oddsLine(check: Check, { accepted, rounds }: v.Verdict): string {
  const [operators, enough] = [check.pool.length, enoughFor(check)];
  if (!accepted || rounds.at(-1)!.agreed.length >= enough) return carried("proof_confirm", { enough, operators });
  const colluders = Math.ceil(operators / OPERATORS_PER_COLLUDER);
  return carried("proof_confirm_order", { colluders, operators, ppm: dividedUp(boundWinPpb(check, colluders), 1000n) });
}

/**
 * The highest chance that a colluder leads, and the order lets the others confirm it. At each place, the remaining
 * accomplices count as the heaviest operators, and the rest as the lightest. Each step rounds up, as in every verifier.
 */
function boundWinPpb({ pool, copies }: Check, colluders: number): bigint {
  const ranked = pool.map(({ weight }) => weight).sort((one, other) => other - one);
  const weightOf = (some: number[]) => BigInt(some.reduce((all, weight) => all + weight, 0));
  const known = new Map<string, bigint>();
  function win(accomplices: number, others: number, margin: number): bigint {
    if (!margin || accomplices < margin) return margin ? 0n : CERTAIN_PPB;
    const key = `${accomplices} ${others}`; // they determine the margin
    if (!known.has(key)) {
      const [own, other] = [weightOf(ranked.slice(0, accomplices)), weightOf(ranked.slice(ranked.length - others))];
      const afterOther = others ? win(accomplices, others - 1, margin + 1) : 0n;
      known.set(key, dividedUp(own * win(accomplices - 1, others, margin - 1) + other * afterOther, own + other));
    }
    return known.get(key)!;
  }
  return win(colluders - 1, ranked.length - colluders, copies - 1);
}
