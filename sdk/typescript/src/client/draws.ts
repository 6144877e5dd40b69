/** Verifies who was drawn, and only then wraps the input key. The node must not decide who reads the input. */
import { Verifier, byDigest } from "../crypto/batch.js";
import { checkProven, erasOf } from "../crypto/checkpoints.js";
import { digest, valueDigest } from "../crypto/digests.js";
import { wrap } from "../crypto/sealing.js";
import type { Draws, Genesis, Job, MemberWrap, Offer } from "../generated/values.js";
import { type Bytes, NONE, hex, same, short } from "../model/bytes.js";
import { checkChannel, fundingOf } from "../rules/channel.js";
import { usableUntilMs } from "../rules/check.js";
import { methodOf } from "../rules/dials.js";
import { checkRosterFits, fittingAgreement, fittingOffer } from "../rules/fitting.js";
import { need } from "../rules/need.js";
import { drawnMembers, operatorsIn } from "../rules/selection.js";
import { unlessBadSeal, wrapInfo } from "./keyring.js";

export interface Drawn {
  readonly agreement: Bytes;
  readonly offers: readonly Offer[];
}

/** The offers of all who may get the key of `job`, by the first draw of the answer. Throws a PeerError. */
export function checkDraw(answer: Draws, job: Job, genesis: Genesis): Drawn {
  const [draw] = answer.draws;
  const known = [
    ...genesis.ledger,
    ...genesis.accounts.map(({ bundle }) => bundle),
    ...answer.handovers.flatMap(({ bundles }) => bundles),
  ];
  const verifier = new Verifier(valueDigest(genesis), [...known, ...answer.bundles], answer.stamps);
  verifier.check(draw.agreement);
  const terms = fittingAgreement(draw.agreement, job, genesis);
  checkProven(draw.escrow, genesis, erasOf(genesis, answer.handovers), verifier);
  const [opened, agreement] = [fundingOf(draw.escrow.event, terms), valueDigest(terms)];
  need(
    same([opened.network, opened.agreement, opened.job], [verifier.network, agreement, terms.job]),
    "the escrow is of another agreement",
  );
  const roster = byDigest(answer.rosters).get(hex(terms.roster));
  need(roster, "the roster is not the one of the agreement");
  checkRosterFits(roster, terms, job, genesis);
  if (terms.channel.length) checkChannel(draw.escrow.event, job, terms, roster);
  const { operators, shunned } = job.core.demands;
  need(
    !terms.channel.length || operators.length + shunned.length === 0,
    "a channel does not prove who runs its provider",
  );
  need(!terms.attested, "this package wraps no key for an enclave");
  const { places } = methodOf(terms.proof);
  need(
    terms.reserves <= Math.min(places, operatorsIn(roster) - terms.rounds * places),
    "more rounds or reserves than the roster allows",
  );
  const shown = new Map(answer.offers.map((signed) => [hex(digest("offer", signed.body)), signed]));
  const offers = drawnMembers(roster, terms, opened.beacon).map((entry) => {
    const [signed, name] = [shown.get(hex(entry.offer)), short(entry.provider)];
    need(signed && same(signed.signer, entry.provider), `no offer signed by member ${name}`);
    const bundle = verifier.check(signed);
    need(genesis.suites.includes(bundle.suite), `${name} has ${bundle.suite}, which the network refuses`);
    const offer = fittingOffer(signed, bundle, roster, terms, job);
    need(opened.time_ms < usableUntilMs(offer, terms), `the offer of ${name} had expired`);
    return offer;
  });
  return { agreement, offers };
}

/** A member whose own key is unusable gets an empty wrap. It refuses the job, and the next one takes its place. */
export function wrapsFor({ agreement, offers }: Drawn, job: Job, inputSecret: Bytes): Promise<MemberWrap[]> {
  const wraps = offers.map(async ({ provider, seal_key }) => {
    const info = wrapInfo(job, seal_key, { agreement, sender: job.core.requester, recipient: provider, role: "input" });
    return { member: provider, sealed: (await wrap(seal_key, inputSecret, info).catch(unlessBadSeal)) ?? NONE };
  });
  return Promise.all(wraps);
}
