/** Jobs of several owners (docs/adr/secret-shares.md): what step 4 checks of proposal and consents, and what the trust list says. */
import { bodyOf } from "../crypto/batch.js";
import { valueDigest } from "../crypto/digests.js";
import { sealedBytes } from "../crypto/sealing.js";
import { checkSignature } from "../crypto/signing.js";
import { MalformedBytes } from "../generated/errors.js";
import type { Gathering, OwnersProposal } from "../generated/values.js";
import { WORDS } from "../generated/words.js";
import { type Bytes, same, short } from "../model/bytes.js";
import { decode } from "../model/codec.js";
import { carried } from "../model/sentences.js";
import type { Circuit } from "../plans/checker.js";
import { requireClosed } from "../plans/owners.js";
import { sizeOf } from "../plans/shapes.js";
import { need } from "../rules/need.js";
import type { Exam } from "./exam.js";

/** The job is on the terms that each consent has signed. */
export function checkGathering(exam: Exam, { proposal, consents }: Gathering): void {
  const [{ core }, id, due] = [exam.job(), valueDigest(proposal), partBytes(proposal, exam.circuit())];
  need(same(core.network, proposal.network), "the job has another network than its proposal");
  need(same(core.requester, proposal.proposer), "the requester is not the proposer");
  need(same(core.demands.operators, proposal.operators), "the job has other operators than its proposal");
  need(!core.demands.allow.length && core.dispute_disclosure === "none", "the job allows what no owner has signed");
  let last = -1;
  for (const { consent, bundle, signature } of consents) {
    const at = Number(consent.owner);
    need(at > last, "the consents are not in order, or one comes twice");
    need(same(consent.proposal, id) && at < proposal.owners.length, "a consent is for another proposal");
    const { name, account } = proposal.owners[at];
    need(same(valueDigest(bundle), account), `a consent is not signed by ${name}`);
    checkSignature(bundle, { domain: "consent", network: proposal.network, digest: valueDigest(consent) }, signature);
    const fits = consent.parts.every((part) => part.size_bytes === BigInt(due[at]));
    need(fits, `the shares of ${name} have another size than the plan takes`);
    last = at;
  }
}

/** The size of each owner's sealed parts. */
function partBytes({ owners }: OwnersProposal, circuit: Circuit): number[] {
  requireClosed(circuit);
  const left = circuit.gates.filter(({ kind }) => kind === "input");
  need(left.length === owners.reduce((all, { inputs }) => all + inputs, 0), "the inputs are not those of the owners");
  return owners.map(({ name, inputs }) => {
    const own = left.splice(0, inputs);
    const { shape, low, high } = own.at(-1)!;
    need(same(shape, [1]) && low === 0n && high === 1n, `the last input of ${name} does not count it`);
    return sealedBytes(WORDS.plan_cost.element_bytes * circuit.primes * own.reduce((all, x) => all + sizeOf(x), 0));
  });
}

/** For each assignment, the wraps of the owners. With a malformed one, a member has computed nothing. */
function ownerWraps(exam: Exam): (readonly Bytes[])[] {
  const orders = exam.receipt.rounds.flatMap(({ assignments }) => assignments.map((one) => bodyOf(one, "assignment")));
  try {
    return orders.map(({ wrap }) => decode("owner_keys", wrap).owners);
  } catch (error) {
    if (error instanceof MalformedBytes) return [];
    throw error;
  }
}

/** Empty for a job of one owner. */
export function ownersLines(exam: Exam): string[] {
  const gathering = exam.gathering();
  if (!gathering) return [];
  const [{ owners, least, proposer }, wraps] = [gathering.proposal, ownerWraps(exam)];
  const stateOf = (owner: number) => {
    const at = gathering.consents.findIndex(({ consent }) => consent.owner === BigInt(owner));
    if (at < 0) return "owner_absent";
    return wraps.length && wraps.every((keys) => keys[at]?.length) ? "owner_gave" : "owner_signed";
  };
  const own = owners.find(({ account }) => same(account, proposer));
  return [
    carried("owners", { count: owners.length, least, name: own ? `${own.name}, ` : "", key: short(proposer) }),
    ...owners.map(({ name, account }, at) => carried(stateOf(at), { name, key: short(account) })),
    carried("owners_named"),
  ];
}
