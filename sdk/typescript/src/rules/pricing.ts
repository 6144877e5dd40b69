/** Prices in micro-credits, and the most that an agreement can cost. */
import type { Agreement, ClaimBody, JobCore, Offer, Prices } from "../generated/values.js";
import { AMOUNT_MAX, ascending, dividedUp, min } from "../model/amounts.js";
import { methodOf } from "./dials.js";

const BY_PROCESSOR_TIME = 1n;
const FUEL_PER_CPU_MS = 5_000_000n;

/** The prices of an offer, times the factor of each privacy tier that the job asks for. */
export function pricesFor(core: JobCore, { prices, tiers }: Offer): Prices {
  const factors = tiers.filter(({ name }) => core.privacy.some((word) => word === name));
  const raised = (usual: bigint) =>
    factors.reduce((amount, { per_mille }) => min(dividedUp(amount * BigInt(per_mille), 1000n), AMOUNT_MAX), usual);
  return {
    base_micro: raised(prices.base_micro),
    per_mega_fuel_micro: raised(prices.per_mega_fuel_micro),
    attempt_micro: raised(prices.attempt_micro),
  };
}

export const price = (prices: Prices, fuel: bigint): bigint =>
  prices.base_micro + prices.per_mega_fuel_micro * dividedUp(fuel, 1_000_000n);

/** Processor times are no part of the vote, so the middle one counts. */
export function billedFuel(agreed: readonly ClaimBody[]): bigint {
  if (agreed[0].vote.fuel_bucket !== BY_PROCESSOR_TIME) return agreed[0].vote.fuel_bucket;
  return FUEL_PER_CPU_MS * agreed.map((body) => body.cpu_bucket_ms).sort(ascending)[(agreed.length - 1) >> 1];
}

export const spendAtMost = (terms: Agreement): bigint =>
  BigInt(methodOf(terms.proof).places) * (terms.price_max_micro + BigInt(terms.rounds) * terms.attempt_max_micro);
