/** Steps 13 and 14: what a reader still has to trust, and what was simulated. Both follow from the signed parts. */
import { type Seats, accountsOf, exceedThirds } from "../crypto/checkpoints.js";
import { isPostQuantum } from "../crypto/signing.js";
import type { JobCore, KeyBundle, Program } from "../generated/values.js";
import { WORDS } from "../generated/words.js";
import { ascending } from "../model/amounts.js";
import { among, compare, distinct, hex, same, short } from "../model/bytes.js";
import { PLAIN } from "../model/rules.js";
import { kindOf, methodOf, tierOf } from "../rules/dials.js";
import { ON_RAY, OWN_SEQUENCER } from "../rules/fitting.js";
import { need } from "../rules/need.js";
import { trustedRoots } from "./enclaves.js";
import type { Exam } from "./exam.js";
import { sessionLines } from "./session.js";
import { ascii, beginning, filled } from "./wording.js";

const SAID = WORDS.sentences;

export function checkTrust(exam: Exam): string {
  need(same(exam.receipt.trust, trustList(exam)), "the trust list is not what the receipt rests on");
  return `${exam.receipt.trust.length} assumptions, all named`;
}

export function checkSimulated(exam: Exam): string {
  const asked = exam.offers().filter(({ provider }) => among(exam.asked(), provider));
  const ofTier = [tierOf(exam.job().core).enclave].filter((family) => family.startsWith("sim-"));
  const found = distinct([...ofTier, ...asked.flatMap(({ simulated }) => simulated)]).sort(compare);
  need(same(exam.receipt.simulated, found), `its offers name ${found.join(", ") || "nothing"} as simulated`);
  return found.length ? `simulated: ${found.join(", ")}` : "nothing simulated";
}

function trustList(exam: Exam): string[] {
  const [{ core }, { proof, engine, channel }] = [exam.job(), exam.agreement()];
  const [tier, kind] = [tierOf(core), kindOf(core.program)];
  const onRay = exam.offers().filter(({ capabilities }) => capabilities.includes(ON_RAY)).length;
  return [
    ledger(exam) +
      (core.demands.allow.includes(OWN_SEQUENCER) ? " It belongs to the requester's side, which the job allowed." : ""),
    ...sessionLines(exam),
    tier.who_sees,
    ...splitLines(core),
    filled(tier.asked, { asked: exam.asked().length, drawn: exam.offers().length }),
    methodOf(proof).trusted(exam.receipt.verdict),
    ...trustedRoots(exam),
    tier.dispute,
    SAID.operators,
    ...(channel.length ? [SAID.chosen, SAID.vouched] : [core.buy?.way === "auction" ? SAID.auction : SAID.weights]),
    engine
      ? `All members say that they ran ${engine}. If this engine has a fault, all of them have it.`
      : kind.other_engines,
    jail(exam),
    onRay ? `Guests of ${onRay} of the providers run on a Ray cluster. ${SAID.ray_weakens}` : "",
    same(core.resources, PLAIN) ? "" : SAID.resources,
    dataSets(core),
    causeLine(core),
    SAID.usage,
    suites(exam.receipt.bundles),
    SAID.tls,
    ...tier.caveats,
    ...kind.caveats,
    ofProgram(core.program),
    SAID.keeper,
  ].filter(Boolean);
}

function causeLine({ cause }: JobCore): string {
  if (!cause) return "";
  const allowed = cause.policy && filled(SAID.allowed, { policy: cause.policy, rule: ascii(cause.rule) });
  return filled(SAID.started, { ...cause, case: cause.case.slice(0, 16), allowed });
}

function splitLines({ split }: JobCore): string[] {
  if (!split) return [];
  const { first, second, layers, samples, recovered_percent: recovered, delta_ppb: delta } = split;
  const places = { first, second, layers, samples, recovered, delta, epsilon: split.epsilon_milli / 1000 };
  return [
    SAID.split_cut,
    samples ? SAID.split_tested : SAID.split_untested,
    SAID[`split_${split.mode}`],
    split.follows.length ? SAID.split_follows : "",
  ].map((line) => filled(line, { ...places, follows: hex(split.follows) }));
}

function ledger(exam: Exam): string {
  const { genesis, escrow } = exam.receipt;
  const name = `the ledger of network ${beginning(genesis.name, 32)}`;
  if (genesis.validators.length) {
    const seats = exam.eras()[Number(exam.checkpointOf(escrow).era)];
    return (
      `Validators order ${name} and set its time. ${tolerance(seats)} Those with over a third of the stake could ` +
      "steer the draw. Such a group, of this or any earlier era, could sign a false history; " +
      `the genesis names ${genesis.ledger.length}.`
    );
  }
  return (
    `One sequencer, ${short(exam.agreement().ledger_trust.signers[0])}, orders ${name} and sets its time. It could ` +
    "refuse transactions, influence the draw, or show two histories. Two different signed checkpoints would prove " +
    "the latter."
  );
}

export function tolerance(seats: Seats): string {
  const strongest = accountsOf(seats.toSorted((one, other) => ascending(other.power, one.power)));
  const faults = strongest.filter((_, gone) => gone && exceedThirds(strongest.slice(gone), seats, 2n)).length;
  if (faults) return `Any ${faults} of the ${seats.length} validators may fail or lie.`;
  const needs = "four or more, each with less than a third of the stake";
  return `With ${seats.length} validator${seats.length > 1 ? "s" : ""}, no fault is tolerated: that takes ${needs}.`;
}

function jail(exam: Exam): string {
  const agreed = exam.receipt.verdict.rounds.flatMap((ended) => ended.agreed);
  const claims = exam.openings().flatMap(({ member, body }) => (among(agreed, member) ? [body.isolation] : []));
  if (!claims.length) return "";
  const common = distinct(claims[0]).filter((layer) => claims.every((layers) => layers.includes(layer)));
  const held = beginning(common.sort(compare).join(", ") || "none", 256);
  return `Jail layers that every agreeing member reports: ${held}. Nothing proves this to others.`;
}

function dataSets({ data }: JobCore): string {
  const named = data.map((use) => `${short(use.digest)} (${use.size_bytes} bytes)`).join(", ");
  return (
    named && `Data sets: ${named}. Whoever could read the input can read them. Others can see that jobs share a set.`
  );
}

function suites(bundles: readonly KeyBundle[]): string {
  const names = distinct(bundles.map(({ suite }) => suite)).sort();
  const weak = bundles.every(isPostQuantum) ? "" : " If somebody breaks a classical one, they can forge signatures.";
  return `Signatures are ${names.join(", ")}.${weak}`;
}

function ofProgram({ kind, profile, entry, digest }: Program): string {
  if (kind !== "runtime") return profile === "contract" ? SAID.ledger_says : "";
  const which = `${ascii(beginning(entry, 40))} (${short(digest)})`;
  return `The runtime ${which} computes as it should. All members ran the same one.`;
}
