/** Steps 0 to 7. Each returns a sentence about what it found, or throws. */
import { digest, valueDigest } from "../crypto/digests.js";
import { checkOwnership } from "../crypto/ownership.js";
import { checkBundle } from "../crypto/signing.js";
import type { JobLimits, PanelMembers, Proven } from "../generated/values.js";
import { max } from "../model/amounts.js";
import { type Bytes, allDiffer, among, compare, distinct, hex, isSortedSet, same, short } from "../model/bytes.js";
import { type Noun, decode, encode } from "../model/codec.js";
import { checkChannel } from "../rules/channel.js";
import { CHECK_PROTOCOL, isCheck, usableUntilMs } from "../rules/check.js";
import { kindOf, methodOf, tierOf } from "../rules/dials.js";
import { checkRosterFits, fittingAgreement, fittingOffer } from "../rules/fitting.js";
import { need } from "../rules/need.js";
import { spendAtMost } from "../rules/pricing.js";
import { operatorsIn } from "../rules/selection.js";
import { type Exam, notAfter } from "./exam.js";
import { checkSession } from "./session.js";

export function checkForm({ receipt }: Exam): string {
  const data = encode(receipt);
  need(same(decode("receipt", data), receipt), "it does not decode to itself");
  need(isSortedSet(receipt.stamps.map(valueDigest)), "its stamps are not sorted, or one is there twice");
  need(isSortedSet(receipt.bundles.map(valueDigest)), "its key bundles are not sorted, or one is there twice");
  receipt.rounds.forEach(({ round }, at) => need(round === BigInt(at + 1), "its rounds are not numbered from 1 on"));
  return `a receipt of ${data.length} bytes, ${receipt.rounds.length} round(s)`;
}

export function checkNetwork(exam: Exam): string {
  const [network, pinned] = [hex(exam.network()), exam.pinnedNetwork];
  if (!pinned) return `it speaks of network ${network}, which nothing vouches for: no network id was given`;
  need(network === hex(pinned), `it is of network ${network}, not of ${hex(pinned)}`);
  return `of network ${network}`;
}

export function checkKeys(exam: Exam): string {
  const [signers, { keys }] = [new Set(exam.signed().map(({ signer }) => hex(signer))), exam.verifier()];
  need(keys.size === exam.receipt.bundles.length, "one signer has two key bundles");
  for (const [id, bundle] of keys) {
    need(
      exam.receipt.genesis.suites.includes(bundle.suite),
      `${id.slice(0, 16)} has ${bundle.suite}, which the network refuses`,
    );
    need(signers.has(id), `the key bundle of ${id.slice(0, 16)} signs nothing`);
    checkBundle(bundle);
  }
  need(keys.size === signers.size, "the key bundle of a signer is missing");
  return `${signers.size} signers`;
}

export function checkSignatures(exam: Exam): string {
  const [signed, { stamps }] = [exam.signed(), exam.receipt];
  for (const each of signed) exam.verifier().check(each);
  need(distinct(signed.map(({ stamp }) => hex(stamp))).length === stamps.length, "a stamp signs nothing");
  return `${signed.length} statements under ${stamps.length} signatures`;
}

export function checkJob(exam: Exam): string {
  const [job, { core }, { caps }] = [exam.job(), exam.job(), exam.receipt.genesis];
  need(same(exam.receipt.job.signer, core.requester), "the job is not signed by its requester");
  need(same(core.network, exam.network()), "the job is for another network");
  for (const name of Object.keys(core.limits) as (keyof JobLimits)[])
    need(core.limits[name] <= caps.limits[name], `${name} is above the cap of the network`);
  need(core.proof.replicas <= caps.replicas, "replicas is above the cap of the network");
  need(core.program.size_bytes && core.program.size_bytes <= caps.program_bytes, "the program is empty or too large");
  need(job.input_bytes <= caps.input_bytes, "the input is too large");
  const [{ runs_in_enclave }, { enclave }] = [kindOf(core.program), tierOf(core)];
  need(!enclave || (runs_in_enclave && !core.data.length), "this job cannot run in an enclave");
  need(!enclave || core.demands.allow.includes(enclave), `the job does not allow ${enclave}`);
  need(!enclave || core.demands.enclave_code.length, "the job does not name the code of its enclave");
  const isProved = core.proof.method === "stark";
  need(isProved || !exam.receipt.proved, "it shows a statement that nothing checks");
  if (tierOf(core).results > 1) checkSession(exam);
  else need(isProved || !exam.receipt.program.length, "it shows a program that nothing checks");
  if (core.privacy_level === "private") checkOwnership(job);
  return `${core.privacy.join(" ") || core.privacy_level} job ${hex(exam.jobId())} of ${short(core.requester)}`;
}

export function checkAgreement(exam: Exam): string {
  const terms = fittingAgreement(exam.receipt.agreement, exam.job(), exam.receipt.genesis);
  return `${terms.proof.method}, up to ${terms.rounds} round(s), at most ${spendAtMost(terms)} micro-credits`;
}

export function checkRoster(exam: Exam): string {
  const [{ roster, offers, genesis }, terms, { panel }] = [exam.receipt, exam.agreement(), exam.opened()];
  if (panel) need(same(roster, panel.roster), "the members are not those that the ledger named");
  else need(same(valueDigest(roster), terms.roster), "the roster is not the one of the agreement");
  checkRosterFits(roster, terms, exam.job(), genesis);
  for (const signed of offers)
    fittingOffer(signed, exam.verifier().keys.get(hex(signed.signer))!, roster, terms, exam.job());
  need(allDiffer(offers.map(({ signer }) => hex(signer))), "two offers of one provider");
  if (panel) return checkPanel(exam, panel);
  const operators = operatorsIn(roster);
  need(
    terms.rounds * terms.proof.replicas + terms.reserves <= operators,
    `${terms.rounds} rounds and ${terms.reserves} reserves, ${operators} operators`,
  );
  return `${roster.entries.length} providers of ${operators} operators, ${offers.length} offers shown`;
}

/** That nobody stood before the members of a call is the ledger's word. */
function checkPanel(exam: Exam, panel: PanelMembers): string {
  const [terms, members] = [exam.agreement(), panel.roster.entries.map(({ provider }) => provider)];
  need(same(exam.job().core.call?.contract, terms.roster), "the agreement is not about the called contract");
  need(terms.rounds === 1 && !terms.reserves, "a call has one round and no reserve");
  need(
    methodOf(terms.proof).least <= members.length && members.length <= terms.proof.replicas,
    `${members.length} members run the call`,
  );
  const place = (provider: Bytes) => digest("panel-place", panel.beacon, provider);
  const last = members.map(place).sort(compare).at(-1)!;
  for (const passed of panel.passed_over) {
    need(!among(members, passed), "a member was passed over");
    need(compare(place(passed), last) < 0, "the beacon does not put the members where they are");
  }
  need(panel.drawn_ms <= exam.opened().time_ms, "the panel was drawn after the call");
  return `${members.length} members, drawn by the ledger from ${panel.operators} operators`;
}

/** The ledger gave the keys that signed the job to its requester, and did so before it opened the escrow. */
function checkLaterKeys(exam: Exam, proven: Proven): void {
  exam.checkpointOf(proven);
  const [{ network, account, bundle, height }, { requester }] = [exam.replaced()!, exam.job().core];
  const shown = exam.verifier().keys.get(hex(requester));
  need(same([network, account, bundle], [exam.network(), requester, shown]), "it shows a replacement of other keys");
  const isEarly = exam.agreement().channel.length > 0 || height < exam.opened().height;
  need(isEarly, "the keys that signed the job did not hold yet when the escrow was opened");
}

export function checkEscrow(exam: Exam): string {
  const [{ escrow, settlement, replaced, confirmers, handovers }, opened, terms, { core }] = [
    exam.receipt,
    exam.opened(),
    exam.agreement(),
    exam.job(),
  ];
  const checkpoint = exam.checkpointOf(escrow);
  if (terms.channel.length) checkChannel(escrow.event, exam.job(), terms, exam.receipt.roster);
  need(exam.isOurs(opened) && same(opened.job, exam.jobId()), "the escrow is of another agreement");
  const due = spendAtMost(terms) + terms.bond_micro + (core.call?.deposit_micro ?? 0n);
  need(opened.escrow_micro === due, "the escrow holds another sum than the agreement asks for");
  // Only an escrow comes after these. A channel may have been opened under an earlier protocol.
  const { job, agreement, offers } = exam.receipt;
  for (const { noun, body } of terms.channel.length ? [] : [job, agreement, ...offers])
    decode(noun as Noun, body, checkpoint.protocol);
  need(!isCheck(terms.proof) || (checkpoint.protocol ?? 0) >= CHECK_PROTOCOL, "a check before its protocol");
  if (handovers.length) {
    const eraOf = (proven?: Proven | null) => decode("checkpoint", (proven ?? escrow).checkpoints[0].body).era;
    const era = max(checkpoint.era, ...[settlement, replaced, confirmers].map(eraOf));
    need(BigInt(handovers.length) === era, `its checkpoints need ${era} handover(s)`);
  }
  if (replaced) checkLaterKeys(exam, replaced);
  if (confirmers) {
    need(isCheck(terms.proof), "it has a draw of confirmers, but its proof has none");
    exam.checkpointOf(confirmers);
    need(exam.isOurs(exam.confirmers()!), "the draw of confirmers is of another agreement");
  }
  need(notAfter(opened, checkpoint), "the escrow is dated after its checkpoint");
  need(opened.time_ms < core.expires_ms && opened.time_ms < terms.settle_by_ms, "the escrow was opened too late");
  for (const offer of exam.offers())
    need(opened.time_ms < usableUntilMs(offer, terms), `the offer of ${short(offer.provider)} had expired`);
  if (terms.channel.length) return `channel ${short(terms.channel)} was opened at height ${opened.height}`;
  return `${opened.escrow_micro} micro-credits held at height ${opened.height}, as of checkpoint ${checkpoint.height}`;
}
