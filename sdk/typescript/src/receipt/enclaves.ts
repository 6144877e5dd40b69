/** The part of step 9 that verifies the evidence of enclaves. It mirrors `receipt/enclaves.py`. */
import { measured } from "../attestation/snp.js";
import { bodyOf } from "../crypto/batch.js";
import { digest, valueDigest } from "../crypto/digests.js";
import type { MemberEvidence } from "../generated/values.js";
import { allDiffer, compare, distinct, hex, joined, same, short } from "../model/bytes.js";
import { encode } from "../model/codec.js";
import { carried } from "../model/sentences.js";
import { need } from "../rules/need.js";
import type { Exam } from "./exam.js";

/** First comes the evidence for each wrapped key, then that for each opening. Returns the end of the step's sentence. */
export function checkEvidence(exam: Exam): string {
  const [{ evidence, rounds }, openings] = [exam.receipt, exam.openings()];
  if (!exam.agreement().attested) {
    need(!evidence.length, "it has evidence that nothing checks");
    return "";
  }
  const orders = rounds.flatMap(({ assignments }) => assignments.map((signed) => bodyOf(signed, "assignment")));
  const wrapped = orders.filter(({ wrap }) => wrap.length);
  const [shown, due] = [evidence, [...wrapped, ...openings]].map((items) => items.map(({ member }) => member));
  need(same(shown, due), "the evidence is not that of the wraps and the openings");
  const first = evidence.slice(0, wrapped.length);
  const answered = first.every(({ nonce }) => nonce.length) && allDiffer(first.map(({ member }) => hex(member)));
  need(answered, "a key was wrapped without evidence for a nonce");
  evidence.slice(wrapped.length).forEach((final, at) => {
    const { key } = first.find(({ member }) => same(member, final.member)) ?? {};
    need(same(final.key, key), "final evidence is of another enclave than the first");
    const vouched = final.claim && { ...final.claim, evidence: valueDigest(final) };
    need(same(vouched, openings[at].body), "final evidence vouches for another claim");
  });
  return `, ${exam.rootLines().length} reports of enclaves`;
}

/** Verifies one evidence at the time that the job states, and says for the trust list what it rests on. */
export function rootLine(exam: Exam, { agreement, member, nonce, claim, key, attestation }: MemberEvidence): string {
  const { demands, program, started_ms } = exam.job().core;
  need(same(agreement, exam.agreementId()), "evidence is of another agreement");
  need(!nonce.length !== !claim, "evidence answers either a nonce or a claim");
  const { root, rootKey, measurement, reportData } = measured(attestation, demands.allow, started_ms);
  const bound = joined([
    digest(claim ? "enclave claim" : "enclave nonce", agreement, member, claim ? encode(claim) : nonce),
    digest("enclave key", key).subarray(0, 4),
    digest("enclave binding", key, program.digest).subarray(0, 28),
  ]);
  need(same(reportData, bound), "evidence binds another nonce, claim, key or program");
  need(same(measurement, demands.enclave_code), "an enclave was started with other code");
  return carried("root", { name: root, key: rootKey.slice(0, 16), code: short(measurement) });
}

export const trustedRoots = (exam: Exam): string[] => distinct(exam.rootLines()).sort(compare);
