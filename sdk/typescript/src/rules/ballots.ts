/** Sorts and checks the evidence of an agreement as the ledger does. The caller checks the signatures. */
import { digest, valueDigest } from "../crypto/digests.js";
import type * as v from "../generated/values.js";
import { ascending } from "../model/amounts.js";
import { type Bytes, allDiffer, among, distinct, hex, same } from "../model/bytes.js";
import { decode, encode } from "../model/codec.js";
import type { Check } from "./check.js";
import { methodOf } from "./dials.js";
import { need } from "./need.js";

/** An agreement with its drawn members, in order, and their prices. Only the proof `confirm` has a `check`. */
export interface Terms {
  readonly agreement: v.Agreement;
  readonly job: v.Job;
  readonly id: Bytes;
  readonly members: readonly Bytes[];
  readonly prices: ReadonlyMap<string, v.Prices>;
  readonly check?: Check;
}

/** A member that committed. It is `signed` if its own commitment is there, and not only the node's word for it. */
export interface Seat {
  readonly member: Bytes;
  readonly signed: boolean;
  readonly commitment: Bytes;
  readonly claim?: v.ClaimBody;
}

/** One round. `received` has the results that the requester's node has acknowledged. */
export interface Ballot {
  readonly round: bigint;
  readonly close?: v.RoundClose;
  readonly assigned: readonly Bytes[];
  readonly seats: readonly Seat[];
  readonly received: readonly Bytes[];
}

const NOUNS = ["assignment", "commit", "round_close", "round_abort", "delivery_ack", "cancel_ack"] as const;
type Said = v.Nouns[(typeof NOUNS)[number] | "opening"];
const only = <N extends Said["type"]>(said: readonly Said[], noun: N) =>
  said.filter(({ type }) => type === noun) as v.Nouns[N][];

export function gathered(terms: Terms, evidence: readonly v.Signed[], openings: readonly v.Opening[]): Ballot[] {
  const said: Said[] = [...evidence.map((signed) => read(terms, signed)), ...openings];
  for (const item of said) {
    need(
      same([item.network, item.agreement], [terms.agreement.network, terms.id]),
      `${item.type} of another agreement`,
    );
    need(
      !("round" in item) || (item.round >= 1 && item.round <= terms.agreement.rounds),
      "a round that was not agreed",
    );
    const named = "members" in item ? item.members : "member" in item ? [item.member] : [];
    for (const member of named) need(among(terms.members, member), `${item.type} of a member that was not drawn`);
  }
  const inRounds = said.filter((item) => item.type !== "cancel_ack");
  const rounds = distinct(inRounds.filter(({ type }) => type !== "delivery_ack").map(({ round }) => round));
  const saidIn = (round: bigint) => inRounds.filter((item) => item.round === round);
  const ballots = rounds.sort(ascending).map((round) => ballotOf(terms, round, saidIn(round)));
  need(
    allDiffer(ballots.flatMap(({ seats }) => seats.map(({ member }) => hex(member)))),
    "a member committed in two rounds",
  );
  if (terms.check)
    for (const { seats } of ballots) need(allDiffer(operatorsOf(terms.check, seats)), "two machines of one operator");
  return ballots;
}

export const operatorsOf = ({ roster }: Check, seats: readonly Seat[]): string[] =>
  seats.map(({ member }) => roster.entries.find(({ provider }) => same(provider, member))!.operator);

function read(terms: Terms, signed: v.Signed): Said {
  const noun = NOUNS.find((each) => each === signed.noun);
  need(noun, `${signed.noun} is no evidence`);
  const item = decode(noun, signed.body);
  const author = item.type === "commit" || item.type === "cancel_ack" ? item.member : terms.agreement.node;
  need(same(signed.signer, author), `${noun} of a wrong signer`);
  return item;
}

function ballotOf(terms: Terms, round: bigint, said: readonly Said[]): Ballot {
  const [close, ...others] = only(said, "round_close");
  if (close) {
    checkClose(terms, close);
    need(
      others.every((other) => same(other, close)) && !only(said, "round_abort").length,
      `round ${round} has two ends`,
    );
  }
  const assigned = new Map(only(said, "assignment").map(({ member }) => [hex(member), member]));
  const seats = terms.members.flatMap((member) => seatOf(member, close, said, terms.agreement.attested) ?? []);
  return {
    round,
    close,
    assigned: [...assigned.values()],
    seats,
    received: only(said, "delivery_ack").map((ack) => ack.result_digest),
  };
}

function checkClose({ agreement, members }: Terms, close: v.RoundClose): void {
  const [method, count] = [methodOf(agreement.proof), close.members.length];
  const inOrder = members.filter((member) => among(close.members, member));
  need(
    count && count === close.commits.length && same(close.members, inOrder),
    "a closing lists members and commitments, each once, in draw order",
  );
  const width = method.width(close.round, close);
  need(method.needed(width) <= count && count <= width, `a closing of ${count} members, for ${width} places`);
  const opens = same(digest("audit-seed", close.audit_seed), agreement.audit_commitment);
  need(opens || method.places === method.width(1n), "the closing shows another choice of the re-run than was agreed");
}

/** The commitment covers member and assignment, so a copied vote opens nothing. */
function seatOf(
  member: Bytes,
  close: v.RoundClose | undefined,
  said: readonly Said[],
  attested: boolean,
): Seat | undefined {
  const own = said.filter((item) => "member" in item && same(item.member, member));
  const [orders, commits, openings] = [
    only(own, "assignment").map(valueDigest),
    only(own, "commit"),
    only(own, "opening"),
  ];
  const commitment = close?.commits[close.members.findIndex((each) => same(each, member))] ?? commits.at(0)?.commit;
  for (const { assignment, commit } of commits) {
    need(!orders.length || among(orders, assignment), "a commitment answers another assignment");
    need(same([commit, assignment], [commitment, commits[0].assignment]), "a commitment is not as it is listed");
  }
  for (const { network, assignment, body, nonce } of openings) {
    const opens = same(digest("commit", network, assignment, member, encode(body), nonce), commitment);
    need(opens && same(assignment, (commits[0] ?? openings[0]).assignment), "an opening does not open its commitment");
    need(body.evidence.length > 0 === attested, "a claim names evidence, or none, against its agreement");
  }
  return commitment && { member, signed: commits.length > 0, commitment, claim: openings[0]?.body };
}
