/** From ballots to verdict and payments, by the rules of the ledger (protocol message 9, R5 to R7). */
import type * as v from "../generated/values.js";
import { WORDS } from "../generated/words.js";
import { ascending, min } from "../model/amounts.js";
import { type Bytes, among, distinct, hex, same } from "../model/bytes.js";
import { type Ballot, type Seat, type Terms, operatorsOf } from "./ballots.js";
import { type Check, countEnough, isConfirmed } from "./check.js";
import { type Method, methodOf } from "./dials.js";
import { billed, fuelOf, priceOfFuel } from "./pricing.js";
import { COHORT_MAX } from "./selection.js";

type Due = Omit<v.Payment, "source">;

/** `paid` says that an accepted result was delivered. */
export interface Judgement {
  readonly verdict: v.Verdict;
  readonly paid: boolean;
  readonly dues: readonly Due[];
  readonly reputation: readonly v.ReputationEvent[];
}

/** A failure depends on the member's machine, so it agrees with nothing. */
export const hasFailed = ({ claim }: Seat): boolean => !!claim && !WORDS.votable.includes(claim.vote.status);
const membersOf = (seats: readonly Seat[]) => seats.map(({ member }) => member);

/** The seats of each vote, and those of the commonest one. */
function byVote(opened: readonly Seat[]): { groups: Seat[][]; best: Seat[] } {
  const groups: Seat[][] = [];
  for (const seat of opened.filter((each) => !hasFailed(each))) {
    const group = groups.find(([first]) => same(first.claim!.vote, seat.claim!.vote));
    if (group) group.push(seat);
    else groups.push([seat]);
  }
  return { groups, best: groups.reduce((most, group) => (group.length > most.length ? group : most), []) };
}

/**
 * The draw counts only with the opening of the commitment that it followed, and only while nobody differs from that.
 * A result is final once the requester's node has acknowledged it.
 */
function talliedCheck(check: Check, { round, seats, received }: Ballot): v.Tally {
  const opened = seats.filter(({ claim }) => claim);
  const { groups, best } = byVote(opened);
  const posted = opened.find(({ commitment }) => same(commitment, check.drawn?.commitment));
  const isDisputed = groups.length > 1 || !best.includes(posted ?? opened[0]);
  const stands =
    best.length >= countEnough(check.pool.length, check.copies, check.allowsThinPool && groups.length < 2) ||
    (posted && !isDisputed && isConfirmed(check, operatorsOf(check, [posted])[0], operatorsOf(check, best)));
  const winners = stands && received.length ? best : [];
  return {
    round,
    outcome: winners.length ? "accepted" : groups.length > 1 ? "split" : "short",
    agreed: membersOf(winners),
    dissented: membersOf(opened.filter((seat) => !hasFailed(seat) && !winners.includes(seat))),
    failed: membersOf(opened.filter(hasFailed)),
    silent: membersOf(seats.filter(({ claim }) => !claim)),
  };
}

/** In the receipt of a vote, no opening stands without its closing. */
function tallied(method: Method, { round, close, seats, assigned }: Ballot): v.Tally {
  if (!close)
    return { round, outcome: "short", agreed: [], dissented: [], failed: [], silent: assigned.slice(0, COHORT_MAX) };
  const width = method.width(round, close);
  const counted = seats.filter(({ member }) => among(close.members, member));
  const opened = counted.filter(({ claim }) => claim);
  const { groups, best } = byVote(opened);
  const winners = best.length >= method.needed(width) ? best : [];
  const couldWin = best.length + width - opened.length >= method.needed(width);
  return {
    round,
    outcome: winners.length ? "accepted" : couldWin ? "short" : "split",
    agreed: membersOf(winners),
    dissented: membersOf(groups.filter((group) => group !== winners).flat()),
    failed: membersOf(opened.filter(hasFailed)),
    silent: membersOf(counted.filter(({ claim }) => !claim)),
  };
}

/** Counts rounds up to the first accepted one. After a cancellation, a commitment earns the attempt fee unopened. */
export function judged(terms: Terms, ballots: readonly Ballot[], cancelled = false): Judgement {
  const { agreement, id, job, prices } = terms;
  const method = methodOf(agreement.proof);
  const [rounds, dues, reputation]: [v.Tally[], Due[], v.ReputationEvent[]] = [[], [], []];
  const note = (accounts: readonly Bytes[], kind: v.ReputationEvent["kind"]) =>
    reputation.push(...accounts.map((account) => ({ account, kind })));
  const owe = (accounts: readonly Bytes[], reason: Due["reason"], amount: (offered: v.Prices) => bigint) =>
    dues.push(...accounts.map((account) => ({ account, reason, amount_micro: amount(prices.get(hex(account))!) })));
  let [vote, paid, reexecuted]: [v.Vote | null, boolean, boolean] = [null, false, false];
  for (const ballot of ballots) {
    const ended = terms.check ? talliedCheck(terms.check, ballot) : tallied(method, ballot);
    rounds.push(ended);
    const agreed = ballot.seats.filter(({ member }) => among(ended.agreed, member)).map(({ claim }) => claim!);
    const arrived = agreed.map((claim) => claim.result_digest).filter((result) => among(ballot.received, result));
    paid = distinct(arrived.map(hex)).length >= agreement.results;
    if (paid) {
      owe(ended.agreed, "price", (offered) => min(billed(offered, job, agreed), agreement.price_max_micro));
      note(ended.agreed, "agreed");
      note(ended.dissented, "dissented");
    } else {
      const tried = membersOf(ballot.seats.filter(({ claim, signed }) => claim || (cancelled && signed)));
      owe(tried, "attempt", (offered) => min(offered.attempt_micro, agreement.attempt_max_micro));
      note(tried, "attempted");
    }
    if (agreed.length) {
      [vote, reexecuted] = [agreed[0].vote, method.width(ballot.round, ballot.close) > method.width(1n)];
      break;
    }
  }
  const named = vote && agreement.clears_honest_votes ? withHonestCleared(ballots, rounds, vote) : rounds;
  const found = { accepted: !!vote, vote, reason: vote ? "" : WORDS.carried.no_outcome, reexecuted, rounds: named };
  return {
    verdict: { type: "verdict", network: agreement.network, agreement: id, rule: method.rule, ...found },
    paid,
    dues: !vote && agreement.pays_split_vote ? withSplitPaid(terms, ballots, rounds, dues) : dues,
    reputation,
  };
}

/** Removes those who voted for the accepted result from the dissenters of each round. */
function withHonestCleared(ballots: readonly Ballot[], rounds: readonly v.Tally[], accepted: v.Vote): v.Tally[] {
  return rounds.map((ended, place) => {
    const right = membersOf(ballots[place].seats.filter(({ claim }) => claim && same(claim.vote, accepted)));
    return { ...ended, dissented: ended.dissented.filter((member) => !among(right, member)) };
  });
}

/** In the last round whose votes differ, the commonest votes earn the middle price in place of the attempt fee. */
function withSplitPaid(terms: Terms, ballots: readonly Ballot[], rounds: readonly v.Tally[], dues: Due[]): Due[] {
  for (let place = ballots.length - 1; place >= 0; place--) {
    const voters = ballots[place].seats.filter(({ member }) => among(rounds[place].dissented, member));
    const counts = voters.map((one) => voters.filter(({ claim }) => same(claim!.vote, one.claim!.vote)).length);
    const top = Math.max(0, ...counts);
    if (top === voters.length) continue;
    const leading = membersOf(voters.filter((_, at) => counts[at] === top));
    return dues.map((due): Due => {
      if (!among(leading, due.account)) return due;
      const offered = terms.prices.get(hex(due.account))!;
      const bills = voters.map(({ claim }) => priceOfFuel(offered, fuelOf(claim!)));
      while (!terms.check && bills.length < methodOf(terms.agreement.proof).places) bills.push(offered.base_micro);
      const bill = bills.sort(ascending)[terms.check ? 0 : (bills.length - 1) >> 1];
      return { ...due, reason: "price", amount_micro: min(bill, terms.agreement.price_max_micro) };
    });
  }
  return dues;
}

/** The dues in their order while `heldMicro` lasts, and then the refund, which includes `backMicro`. */
export function payments(source: Bytes, dues: readonly Due[], heldMicro: bigint, backMicro: bigint): v.Payment[] {
  let left = heldMicro;
  const paid = dues.map((due): v.Payment => {
    const amount_micro = min(due.amount_micro, left);
    left -= amount_micro;
    return { ...due, source, amount_micro };
  });
  paid.push({ source, account: source, amount_micro: left + backMicro, reason: "refund" });
  return paid.filter(({ amount_micro }) => amount_micro);
}
