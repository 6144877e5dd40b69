/** Prices in micro-credits, and the most that an agreement can cost. */
import type { Agreement, ClaimBody, FunctionOffer, Job, JobCore, Offer, Prices, Program } from "../generated/values.js";
import { AMOUNT_MAX, ascending, dividedUp, max, min } from "../model/amounts.js";
import { same } from "../model/bytes.js";
import { fuelMost } from "../model/rules.js";
import { methodOf } from "./dials.js";

const BY_PROCESSOR_TIME = 1n;
const FUEL_PER_CPU_MS = 5_000_000n;
/** A check pays at most this multiple of its lowest bill for time. A lower bill than the floor counts as the floor. */
const [PADDING_FACTOR, PADDING_FLOOR_MS] = [4n, 500n];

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

export const priceOfFuel = (prices: Prices, fuel: bigint): bigint =>
  prices.base_micro + prices.per_mega_fuel_micro * dividedUp(fuel, 1_000_000n);

export const fuelOf = ({ vote, cpu_bucket_ms }: ClaimBody, cpuMs = cpu_bucket_ms): bigint =>
  vote.fuel_bucket === BY_PROCESSOR_TIME ? FUEL_PER_CPU_MS * cpuMs : vote.fuel_bucket;

/** Only a call of a function is billed by time and bytes, and never beyond its limits. */
function price(prices: Prices, job: Job, fuel: bigint, seconds: bigint, resultBytes: bigint): bigint {
  const { program, limits } = job.core;
  const run = priceOfFuel(prices, fuel);
  if (program.kind !== "function") return run;
  const time = prices.per_minute_micro * min(seconds, dividedUp(limits.run_ms, 1000n));
  const size = prices.per_mebibyte_micro * (job.input_bytes + min(resultBytes, limits.output_bytes));
  return run + dividedUp(time, 60n) + dividedUp(size, 1n << 20n);
}

export const priceAtMost = (prices: Prices, job: Job): bigint =>
  price(prices, job, fuelMost(job.core), AMOUNT_MAX, AMOUNT_MAX);

/** Times and sizes are no part of the vote, so the middle one counts. In a check, two colluders could set it. */
export function billed(prices: Prices, job: Job, agreed: readonly ClaimBody[]): bigint {
  function counted(field: "cpu_bucket_ms" | "seconds" | "result_bytes", floor?: bigint): bigint {
    const amounts = agreed.map((body) => body[field]).sort(ascending);
    const middle = amounts[(agreed.length - 1) >> 1];
    return floor && job.core.proof.method === "confirm" ? min(middle, PADDING_FACTOR * max(floor, amounts[0])) : middle;
  }
  const fuel = fuelOf(agreed[0], counted("cpu_bucket_ms", PADDING_FLOOR_MS));
  return price(prices, job, fuel, counted("seconds", 1n), counted("result_bytes"));
}

/** What the escrow holds for each place. A check can add places, as far as its budget reaches. */
export const placeMicro = (terms: Agreement): bigint =>
  terms.price_max_micro + BigInt(terms.rounds) * terms.attempt_max_micro;

export const spendAtMost = (terms: Agreement): bigint => BigInt(methodOf(terms.proof).places) * placeMicro(terms);
