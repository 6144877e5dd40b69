/** Steps 8 to 11: who was drawn and asked, what was committed and opened, the verdict, the delivery. */
import { bodyOf } from "../crypto/batch.js";
import { digest, valueDigest } from "../crypto/digests.js";
import type { Assignment, RoundRecord } from "../generated/values.js";
import { type Bytes, allDiffer, among, hex, isSortedSet, same, short } from "../model/bytes.js";
import { countEnough, enoughFor } from "../rules/check.js";
import { methodOf, tierOf } from "../rules/dials.js";
import { need } from "../rules/need.js";
import { judged } from "../rules/settle.js";
import { checkEvidence } from "./enclaves.js";
import type { Exam } from "./exam.js";

const membersOf = (items: readonly { member: Bytes }[]) => items.map(({ member }) => member);
const ordersOf = (record: RoundRecord) => record.assignments.map((signed) => bodyOf(signed, "assignment"));

/** Whether `some` are of `all`, each once and in the same order. */
function follow(some: Bytes[], all: readonly Bytes[]): boolean {
  const inOrder = all.filter((member) => among(some, member));
  return same(some, inOrder);
}

export function checkMembers(exam: Exam): string {
  const { members, agreement, check } = exam.terms();
  const offering = exam.offers().map(({ provider }) => provider);
  // The odds of a check do not depend on who is asked, and its receipt has the offers only of those.
  const asked = membersOf(exam.receipt.rounds.flatMap(ordersOf));
  const shown = members.filter((member) => !check || among(asked, member));
  need(!check || shown.length === asked.length, "a provider was asked twice, or is not in the pool");
  need(same(shown, offering), "the offers are not those of the drawn members, in draw order");
  need(exam.receipt.rounds.length <= agreement.rounds, "more rounds than agreed");
  let former = 0;
  for (const record of exam.receipt.rounds) {
    const orders = ordersOf(record);
    checkAsked(exam, record, orders, members.slice(former));
    checkAcks(exam, record, orders);
    former += orders.length;
  }
  return `${former} of ${members.length} drawn members were asked${check ? "" : ", in draw order"}`;
}

function checkAsked(exam: Exam, { round, close, assignments }: RoundRecord, orders: Assignment[], due: Bytes[]): void {
  need(orders.length, `round ${round}: nobody was asked`);
  const drawn = due.slice(0, methodOf(exam.agreement().proof).width(round));
  const cohort = close ? digest("cohort", bodyOf(close, "round_close").salt, ...drawn) : orders[0].cohort;
  orders.forEach((order, at) => {
    need(same(assignments[at].signer, exam.agreement().node), `round ${round}: an assignment is not the node's`);
    need(exam.isOurs(order) && order.round === round, `round ${round}: an assignment of another agreement or round`);
    need(
      exam.agreement().attested || order.wrap.length > 0 === tierOf(exam.job().core).wraps_keys,
      `round ${round}: an assignment with a wrong wrap`,
    );
    need(
      exam.check() || same(order.member, due[at]),
      `round ${round}: members were asked out of the order of the draw`,
    );
    need(same(order.cohort, cohort), `round ${round}: another cohort root`);
  });
}

function checkAcks(exam: Exam, { round, acks }: RoundRecord, orders: Assignment[]): void {
  const assigned = new Map(orders.map((order) => [hex(valueDigest(order)), order.member]));
  const seen = acks.map((signed) => {
    const ack = bodyOf(signed, "ack");
    const placed = exam.isOurs(ack) && ack.round === round && same(assigned.get(hex(ack.assignment)), ack.member);
    need(
      placed && same(signed.signer, ack.member),
      `round ${round}: ${short(signed.signer)} acknowledges another assignment`,
    );
    return ack.member;
  });
  need(follow(seen, membersOf(orders)), `round ${round}: acknowledgements out of the order of the assignments`);
}

export function checkBallots(exam: Exam): string {
  for (const record of exam.receipt.rounds) checkRound(record, !!exam.check());
  need(exam.ballots().length === exam.receipt.rounds.length, "a round without any evidence");
  const seats = exam.ballots().flatMap((ballot) => ballot.seats);
  return `${seats.length} commitments, ${exam.openings().length} openings${checkEvidence(exam)}`;
}

/** What the ledger does not ask for: each commitment is there once, and no vote opens before the closing. */
function checkRound(record: RoundRecord, isCheck: boolean): void {
  const { round, openings } = record;
  const close = record.close && bodyOf(record.close, "round_close");
  const abort = record.abort && bodyOf(record.abort, "round_abort");
  const commits = record.commits.map((signed) => bodyOf(signed, "commit"));
  for (const item of [close, abort, ...commits, ...openings])
    need(!item || item.round === round, `round ${round}: a statement of another round`);
  const [committed, asked] = [membersOf(commits), membersOf(ordersOf(record))];
  need(allDiffer(committed.map(hex)), `round ${round}: two commitments of one member`);
  for (const member of committed)
    need(among(asked, member), `round ${round}: a commitment of a member that was not asked`);
  if (isCheck) {
    need(!close && !abort, "a check has no closing");
    const isOrdered = follow(committed, asked) && follow(membersOf(openings), committed);
    return need(isOrdered, "commitments or openings out of the order of the assignments");
  }
  need(!close || same(close.members, committed), `round ${round}: the closing does not list all who committed`);
  need(follow(membersOf(openings), close?.members ?? []), `round ${round}: the openings do not follow a closing`);
}

export function checkVerdict(exam: Exam): string {
  const [{ verdict }, { proof }] = [judged(exam.terms(), exam.ballots()), exam.agreement()];
  need(same(exam.receipt.verdict, verdict), "the verdict is not what the openings say");
  need(verdict.rounds.length === exam.receipt.rounds.length, "rounds went on after a vote was accepted");
  if (!verdict.vote) return `no result: ${verdict.reason}`;
  const { agreed, round } = verdict.rounds.at(-1)!;
  const asked = proof.replicas > 1 ? `, ${methodOf(proof).least} of ${proof.replicas} needed` : "";
  const { votes_on_files, segment } = exam.job().core;
  let scope = votes_on_files ? "; only the exit code and the named files are covered" : "";
  if (segment) scope += `; this receipt covers only segment ${segment} of a chain`;
  const check = exam.check();
  if (check) {
    const lesser =
      agreed.length >= enoughFor(check) ? "enough because the job allows thin-pool" : "confirmed in the drawn order";
    const way = agreed.length >= countEnough(check.pool.length, check.copies) ? "enough in any order" : lesser;
    return `${verdict.vote.status}: ${agreed.length} equal claims among ${check.pool.length} operators, ${way}${scope}`;
  }
  return `${verdict.vote.status}: ${agreed.length} equal claim(s)${asked}, in round ${round}${scope}`;
}

/** Step 9 has checked the signer and the agreement of each acknowledgement. */
export function checkDelivery(exam: Exam): string {
  const { deliveries, verdict } = exam.receipt;
  if (!deliveries.length) return verdict.accepted ? "the result was not delivered" : "nothing to deliver";
  need(verdict.accepted, "the delivery is of no accepted result");
  const ended = verdict.rounds.at(-1)!;
  const agreed = exam
    .openings()
    .flatMap(({ member, body }) => (among(ended.agreed, member) ? [body.result_digest] : []));
  const results = deliveries.map((signed) => {
    const { round, result_digest } = bodyOf(signed, "delivery_ack");
    need(round === ended.round && among(agreed, result_digest), "what was delivered is not the agreed result");
    return result_digest;
  });
  need(isSortedSet(results), "the deliveries are not sorted, or one is there twice");
  need(results.length >= exam.agreement().results, `a delivery needs ${exam.agreement().results} results`);
  return `result ${results.map(short).join(", ")} delivered`;
}
