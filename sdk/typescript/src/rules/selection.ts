/** The draw: a public seed puts the roster into a weighted random order (protocol message 4). */
import { bytesToNumberBE } from "@noble/curves/utils.js";
import { digest, valueDigest, xof } from "../crypto/digests.js";
import type { Agreement, Roster, RosterEntry } from "../generated/values.js";
import { type Bytes, distinct } from "../model/bytes.js";
import { methodOf } from "./dials.js";

export const COHORT_MAX = 64;

/** An offer of zeros marks a provider that counts in the pool of a check, but cannot be asked. */
export const canBeAsked = ({ offer }: RosterEntry): boolean => offer.some(Boolean);
export const operatorsIn = (roster: Roster): number => distinct(roster.entries.map(({ operator }) => operator)).length;
export const neighbourhoodsIn = (roster: Roster): number =>
  distinct(roster.entries.map((entry) => entry.neighbourhood)).length;

export function drawOrder(entries: readonly RosterEntry[], seed: Bytes): RosterEntry[] {
  const [left, stream] = [[...entries], xof("draw-stream", 32 * entries.length, seed)];
  let total = left.reduce((all, { weight }) => all + weight, 0);
  return entries.map((_, pick) => {
    let number = Number(bytesToNumberBE(stream.subarray(32 * pick, 32 * pick + 32)) % BigInt(total));
    const place = left.findIndex(({ weight }) => (number -= weight) < 0);
    total -= left[place].weight;
    return left.splice(place, 1)[0];
  });
}

function firstOfEach(order: RosterEntry[], group: "operator" | "neighbourhood"): RosterEntry[] {
  const seen = new Set<string>();
  return order.filter((entry) => !seen.has(entry[group]) && seen.add(entry[group]));
}

/** All who may be asked, and so may get the key of the input, in the order of the draw. */
export function drawnMembers(roster: Roster, terms: Agreement, beacon: Bytes): RosterEntry[] {
  const order = drawOrder(roster.entries, digest("draw", valueDigest(terms), beacon));
  if (terms.proof.method === "confirm") return order.filter(canBeAsked);
  const candidates = firstOfEach(terms.by_neighbourhood ? firstOfEach(order, "neighbourhood") : order, "operator");
  return candidates.slice(0, terms.rounds * methodOf(terms.proof).places + terms.reserves);
}
