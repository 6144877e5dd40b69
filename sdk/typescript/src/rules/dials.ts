/** Proof methods, privacy tiers and kinds of programs. One that this version does not know is refused. */
import { bytesToNumberBE } from "@noble/curves/utils.js";
import { digest } from "../crypto/digests.js";
import type { Genesis, JobCore, Program, Proof, RoundClose, Verdict } from "../generated/values.js";
import { WORDS } from "../generated/words.js";
import { dividedUp } from "../model/amounts.js";
import { same } from "../model/bytes.js";
import { carried } from "../model/sentences.js";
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

export const OWN_RULE = carried("rule_own");
export const OWN_RUN = carried("proof_own");
export const NO_VERIFIER = "this package cannot check a proof stark";

const METHODS: Record<Proof["method"], (proof: Proof) => Method> = {
  trust: () => ({
    places: 1,
    least: 1,
    rule: carried("rule_trust"),
    width: () => 1,
    needed: () => 1,
    trusted: () => carried("proof_trust"),
  }),
  spot: ({ one_in }) => ({
    places: 1,
    least: 1,
    rule: carried("rule_spot", { one_in }),
    width: () => 1,
    needed: () => 1,
    trusted: () => carried("proof_spot", { one_in }),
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
    rule: carried("rule_attestation"),
    width: () => 1,
    needed: () => 1,
    trusted: () => carried("proof_attestation"),
  }),
  rerun: ({ one_in }) => ({
    places: 2,
    least: 1,
    rule: carried("rule_rerun", { one_in }),
    width(round, close) {
      const lot = close && bytesToNumberBE(digest("audit", close.audit_seed, close.commits[0])) % BigInt(one_in);
      return round > 1n || lot === 0n ? 2 : 1;
    },
    needed: (width) => width,
    trusted: ({ reexecuted }) => carried(reexecuted ? "proof_rerun_done" : "proof_rerun", { one_in }),
  }),
  quorum: ({ replicas, threshold }) => ({
    places: replicas,
    least: threshold,
    rule: carried("rule_quorum", { threshold, replicas }),
    width: () => replicas,
    needed: () => threshold,
    trusted: () => carried("proof_quorum", { threshold, replicas }),
  }),
  confirm: ({ replicas }) => ({
    places: replicas,
    least: replicas,
    rule: carried("rule_confirm", { replicas }),
    width: () => replicas,
    needed: () => replicas,
    trusted: () => "", // `oddsLine` needs the roster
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
  need(proof.replicas === 1 || proof.method === "confirm", `${proof.replicas} replicas with proof ${proof.method}`);
  return proof;
}

/** The words of a new tier arrive by generation, but its checks do not. So it is refused until it is listed here. */
const CHECKED_TIERS = ["none", "sealed", "padded", "split", "shares", "enclave", "split,enclave"];

export function tierOf(core: JobCore): (typeof WORDS.tiers)[number] {
  need(
    !core.demands.launch_measurements?.length,
    "this SDK cannot check a job for enclave hardware: use quorate verify",
  );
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
