/** Prices in micro-credits, and the most that an agreement can cost. */
import type { Agreement, ClaimBody, FunctionOffer, Job, JobCore, Offer, Prices, Program } from "../generated/values.js";
import { AMOUNT_MAX, ascending, dividedUp, min } from "../model/amounts.js";
import { same } from "../model/bytes.js";
import { fuelMost } from "../model/rules.js";
import { methodOf } from "./dials.js";

const BY_PROCESSOR_TIME = 1n;
const FUEL_PER_CPU_MS = 5_000_000n;

/** The function that `program` calls, if it is on offer. */
export const functionFor = ({ kind, entry, digest }: Program, offer: Offer): FunctionOffer | undefined =>
  offer.functions.find(({ name, id }) => kind === "function" && name === entry && same(id, digest));

/** The prices of an offer or its function, times the factor of each privacy tier that the job asks for. */
export function pricesFor(core: JobCore, offer: Offer): Prices {
  const { prices } = functionFor(core.program, offer) ?? offer;
  const factors = offer.tiers.filter(({ name }) => core.privacy.some((word) => word === name));
  const raised = (usual: bigint) =>
    factors.reduce((amount, { per_mille }) => min(dividedUp(amount * BigInt(per_mille), 1000n), AMOUNT_MAX), usual);
  return {
    base_micro: raised(prices.base_micro),
    per_mega_fuel_micro: raised(prices.per_mega_fuel_micro),
    attempt_micro: raised(prices.attempt_micro),
    per_minute_micro: raised(prices.per_minute_micro),
    per_mebibyte_micro: raised(prices.per_mebibyte_micro),
    prove_micro: prices.prove_micro.map(raised),
  };
}

/** Only a call of a function is billed by time and bytes, and never beyond its limits. */
function price(prices: Prices, job: Job, fuel: bigint, seconds: bigint, resultBytes: bigint): bigint {
  const { program, limits } = job.core;
  const run = prices.base_micro + prices.per_mega_fuel_micro * dividedUp(fuel, 1_000_000n);
  if (program.kind !== "function") return run;
  const time = prices.per_minute_micro * min(seconds, dividedUp(limits.run_ms, 1000n));
  const size = prices.per_mebibyte_micro * (job.input_bytes + min(resultBytes, limits.output_bytes));
  return run + dividedUp(time, 60n) + dividedUp(size, 1n << 20n);
}

export const priceAtMost = (prices: Prices, job: Job): bigint =>
  price(prices, job, fuelMost(job.core), AMOUNT_MAX, AMOUNT_MAX);

/** Times and sizes are no part of the vote, so the middle one counts. */
export function billed(prices: Prices, job: Job, agreed: readonly ClaimBody[]): bigint {
  const middle = (field: "cpu_bucket_ms" | "seconds" | "result_bytes") =>
    agreed.map((body) => body[field]).sort(ascending)[(agreed.length - 1) >> 1];
  const { fuel_bucket } = agreed[0].vote;
  const fuel = fuel_bucket === BY_PROCESSOR_TIME ? FUEL_PER_CPU_MS * middle("cpu_bucket_ms") : fuel_bucket;
  return price(prices, job, fuel, middle("seconds"), middle("result_bytes"));
}

export const spendAtMost = (terms: Agreement): bigint =>
  BigInt(methodOf(terms.proof).places) * (terms.price_max_micro + BigInt(terms.rounds) * terms.attempt_max_micro);
