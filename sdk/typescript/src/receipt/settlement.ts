/**
 * Step 12: the settlement is in the ledger's log, and is recomputed. Where the ledger may have seen more evidence than
 * the receipt shows, its payments must stay within the bounds of the agreement.
 */
import { accountsOf } from "../crypto/checkpoints.js";
import { blobDigest, valueDigest } from "../crypto/digests.js";
import type { Payment, Settlement } from "../generated/values.js";
import { WORDS } from "../generated/words.js";
import { min, sum } from "../model/amounts.js";
import { allDiffer, among, hex, same, short } from "../model/bytes.js";
import type { Ballot, Seat } from "../rules/ballots.js";
import { need } from "../rules/need.js";
import { placeMicro, spendAtMost } from "../rules/pricing.js";
import { hasFailed, judged, payments } from "../rules/settle.js";
import { type CallEffect, effectOf } from "./call.js";
import { checkVoucher } from "./channel.js";
import { type Exam, notAfter } from "./exam.js";

const paidFor = (settlement: Settlement, ...reasons: Payment["reason"][]) =>
  settlement.payments.filter(({ reason }) => reasons.includes(reason));
const totalOf = (some: Payment[]) => sum(some.map(({ amount_micro }) => amount_micro));

export function checkSettlement(exam: Exam): string {
  const [{ outcome, verdict, escrow }, { core }] = [exam.receipt, exam.job()];
  need(
    !outcome.length || (core.call && same(blobDigest(outcome), verdict.vote?.tag)),
    "the outcome is not that of an agreed call",
  );
  if (exam.agreement().channel.length) return checkVoucher(exam);
  need(!exam.receipt.voucher, "a voucher, although an escrow pays");
  const settlement = exam.settlement();
  if (!settlement) return WORDS.sentences.pending;
  const [first, last] = [exam.checkpointOf(escrow), exam.checkpointOf(exam.receipt.settlement!)];
  if (first.size === last.size) need(same(first.root, last.root), "the ledger has shown two logs of one size");
  else need(first.size < last.size === first.height <= last.height, "the ledger's log shrank");
  need(exam.isOurs(settlement) && same(settlement.job, exam.jobId()), "the settlement is of another agreement");
  need(notAfter(exam.opened(), settlement), "the settlement is dated before the escrow");
  need(notAfter(settlement, last), "the settlement is dated after its checkpoint");
  const effect = effectOf(core, outcome, settlement);
  need(
    paidFor(settlement, "deposit", "transfer").length === effect.payments.length,
    "a deposit or a transfer that no call has made",
  );
  const exact = postings(exam.ballots(), settlement).some((ballots) => followsFrom(exam, ballots, settlement, effect));
  if (!exact) checkBounds(exam, settlement);
  const how = exact ? "recomputed to the unit" : "within the agreement, on evidence that others posted";
  const called = settlement.call ? `; the call is ${settlement.call.result}` : "";
  const paid = totalOf(paidFor(settlement, "price", "attempt"));
  return `${settlement.cause}: ${paid} micro-credits paid, ${how}, as of checkpoint ${last.height}${called}`;
}

/** What may have been posted: everything, or by a member its own round with the openings that had reached it. */
function postings(ballots: Ballot[], { cause, reputation }: Settlement): Ballot[][] {
  const opening = (ballot: Ballot, opens: (seat: Seat) => boolean) => ({
    ...ballot,
    seats: ballot.seats.map((seat) => (opens(seat) ? seat : { ...seat, claim: undefined })),
  });
  if (cause === "expire") return [[]];
  if (cause === "cancel") return [ballots.map((ballot) => opening(ballot, () => false))];
  const named = (seat: Seat) => among(accountsOf(reputation), seat.member);
  const choices = [(seat: Seat) => named(seat) || hasFailed(seat), (seat: Seat) => named(seat) && !hasFailed(seat)];
  const closed = ballots.filter(({ close }) => close);
  return [ballots, ...closed.flatMap((ballot) => choices.map((opens) => [opening(ballot, opens)]))];
}

/** The requester loses its bond if its node signed two closings. */
function followsFrom(exam: Exam, ballots: Ballot[], settlement: Settlement, effect: CallEffect): boolean {
  const { verdict, paid, dues, reputation } = judged(exam.terms(), ballots, settlement.cause === "cancel");
  const note = verdict.accepted && !paid ? "accepted, not delivered" : "";
  const ruled = { ...settlement, verdict: valueDigest(verdict), accepted: paid, reputation, note };
  return [exam.agreement().bond_micro, 0n].some((bond) => {
    const own = payments(
      exam.agreement().requester,
      dues,
      heldMicro(exam, settlement, bond),
      bond + effect.refundMicro,
    );
    return same(settlement, { ...ruled, payments: [...own, ...effect.payments] });
  });
}

const paidOut = (settlement: Settlement) => totalOf(paidFor(settlement, "price", "attempt", "refund", "deposit"));

/** What the escrow held beside `bondMicro`. A check may have added places, which only the sum of the payments shows. */
function heldMicro(exam: Exam, settlement: Settlement, bondMicro: bigint): bigint {
  const [first, place] = [spendAtMost(exam.agreement()), placeMicro(exam.agreement())];
  const held = paidOut(settlement) - bondMicro;
  const isExtended = exam.check() && first < held && held <= exam.job().core.budget_micro;
  return isExtended && place && !(held % place) ? held : first;
}

function checkBounds(exam: Exam, settlement: Settlement): void {
  const [{ cause, accepted, reputation }, { verdict }, terms] = [settlement, exam.receipt, exam.agreement()];
  need(
    cause === "force" || (cause !== "expire" && !accepted && !verdict.accepted),
    "the settlement is not what the evidence says",
  );
  const out = paidOut(settlement) - (exam.job().core.call?.deposit_micro ?? 0n);
  const isEmpty = [0n, terms.bond_micro].some((bond) => out === heldMicro(exam, settlement, bond) + bond);
  need(isEmpty, "the settlement does not empty the escrow");
  for (const payment of paidFor(settlement, "price", "attempt", "refund", "slash")) checkPayment(exam, payment);
  need(allDiffer(accountsOf(paidFor(settlement, "price", "attempt")).map(hex)), "the settlement pays a member twice");
  for (const { account } of reputation)
    need(among(exam.terms().members, account), "the settlement moves the reputation of someone who was not drawn");
  if (!accepted || !verdict.accepted) return;
  const oneResult = reputation.some(
    ({ kind, account }) => kind === "agreed" && among(verdict.rounds.at(-1)!.agreed, account),
  );
  need(oneResult, "the ledger accepted the result of other members");
}

function checkPayment(exam: Exam, { source, account, amount_micro, reason }: Payment): void {
  const { requester, bond_micro, attempt_max_micro, price_max_micro } = exam.agreement();
  if (reason === "refund") return need(same([source, account], [requester, requester]), "a refund to somebody else");
  if (reason === "slash") {
    const fair = exam.terms().prices.has(hex(source)) && same(account, requester) && amount_micro <= bond_micro;
    return need(fair, "a bond is lost that is not at stake");
  }
  const prices = exam.terms().prices.get(hex(account));
  need(prices && same(source, requester), `${short(account)} is paid and was not drawn`);
  const most = reason === "attempt" ? min(prices.attempt_micro, attempt_max_micro) : price_max_micro;
  need(amount_micro <= most, `${short(account)} is paid more than was agreed`);
}
