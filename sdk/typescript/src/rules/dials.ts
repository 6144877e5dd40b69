/** Proof methods, privacy tiers and kinds of programs. One that this version does not know is refused. */
import { bytesToNumberBE } from "@noble/curves/utils.js";
import { digest } from "../crypto/digests.js";
import type { Genesis, JobCore, Program, Proof, RoundClose, Verdict } from "../generated/values.js";
import { WORDS } from "../generated/words.js";
import { dividedUp } from "../model/amounts.js";
import { same } from "../model/bytes.js";
import { need } from "./need.js";

export interface Method {
  /** The most members of one round. */
  readonly places: number;
  /** The fewest members that can make a result count. */
  readonly least: number;
  /** The verdict states this text, and the ledger hashes it. */
  readonly rule: string;
  /** The places of a round: at its start, or once it is closed. */
  width(round: bigint, close?: RoundClose): number;
  needed(width: number): number;
  trusted(verdict: Verdict): string;
}

export const OWN_RULE = "own: 1 run on the requester's own node";
export const OWN_RUN = "ran on the requester's own node: proves nothing to others";
export const NO_VERIFIER = "this package cannot check a proof stark";

const METHODS: Record<Proof["method"], (proof: Proof) => Method> = {
  trust: () => ({
    places: 1,
    least: 1,
    rule: "trust: 1 signed claim",
    width: () => 1,
    needed: () => 1,
    trusted: () => "Proof trust: one provider says that the result is right, and nobody checked it.",
  }),
  spot: ({ one_in }) => ({
    places: 1,
    least: 1,
    rule: `spot: 1 claim, 1 in ${one_in} compared with a known answer`,
    width: () => 1,
    needed: () => 1,
    trusted: () =>
      `Proof spot: one provider says that the result is right. The requester may check 1 job in ${one_in} in secret, so this receipt does not show any check.`,
  }),
  own: () => {
    throw new Error(OWN_RUN); // `agreedProof` refuses it
  },
  stark: () => {
    throw new Error(NO_VERIFIER); // `agreedProof` refuses it
  },
  attestation: () => ({
    places: 1,
    least: 1,
    rule: "attestation: 1 claim with the evidence of its enclave",
    width: () => 1,
    needed: () => 1,
    trusted: () =>
      "Proof attestation: one enclave vouches for the result. Whoever holds the key of its root can vouch for any result.",
  }),
  rerun: ({ one_in }) => ({
    places: 2,
    least: 1,
    rule: `rerun: 1 claim, 1 in ${one_in} re-executed`,
    width(round, close) {
      const lot = close && bytesToNumberBE(digest("audit", close.audit_seed, close.commits[0])) % BigInt(one_in);
      return round > 1n || lot === 0n ? 2 : 1;
    },
    needed: (width) => width,
    trusted: ({ reexecuted }) =>
      `Proof re-run, 1 job in ${one_in}: this one was ${reexecuted ? "" : "not "}re-executed by a second operator (R13).`,
  }),
  quorum: ({ replicas, threshold }) => ({
    places: replicas,
    least: threshold,
    rule: `quorum: ${threshold} of ${replicas} equal claims`,
    width: () => replicas,
    needed: () => threshold,
    trusted: () =>
      `Proof quorum: the result is right, unless ${threshold} of the ${replicas} members agreed on a wrong one.`,
  }),
};

/** Give it a proof that `agreedProof` has made. */
export const methodOf = (proof: Proof): Method => METHODS[proof.method](proof);

/** The proof as an agreement states it, with the numbers that the job left to the network. */
export function agreedProof(proof: Proof, { threshold: [part, whole] }: Genesis): Proof {
  need(proof.method !== "own", OWN_RUN);
  need(proof.method !== "stark", NO_VERIFIER);
  if (proof.method === "quorum")
    return { ...proof, threshold: proof.threshold || Number(dividedUp(part * BigInt(proof.replicas), whole)) };
  need(proof.replicas === 1, `${proof.replicas} replicas with proof ${proof.method}`);
  return proof;
}

/** The words of a new tier arrive by generation, but its checks do not. So it is refused until it is listed here. */
const CHECKED_TIERS = ["none", "sealed", "padded", "split", "shares", "enclave", "split,enclave"];

export function tierOf(core: JobCore): (typeof WORDS.tiers)[number] {
  const tier = WORDS.tiers.find(
    ({ level, privacy }) => level === core.privacy_level && same<readonly string[]>(privacy, core.privacy),
  );
  need(tier && CHECKED_TIERS.includes(tier.name), `privacy tier ${core.privacy.join(", ")} cannot be checked here`);
  return tier;
}

export function kindOf(program: Program): (typeof WORDS.kinds)[number] {
  const kind = WORDS.kinds.find(({ word, profiles }) => word === program.kind && profiles.includes(program.profile));
  need(kind, `a program of kind ${program.kind} and profile ${program.profile} cannot be checked here`);
  return kind;
}
