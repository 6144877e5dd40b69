/** Steps 13 and 14: what a reader still has to trust, and what was simulated. Both follow from the signed parts. */
import { type Seats, accountsOf, exceedThirds } from "../crypto/checkpoints.js";
import { isPostQuantum } from "../crypto/signing.js";
import type { JobCore, KeyBundle, Program } from "../generated/values.js";
import { WORDS } from "../generated/words.js";
import { ascending } from "../model/amounts.js";
import { among, compare, distinct, hex, same, short } from "../model/bytes.js";
import { PLAIN } from "../model/rules.js";
import { carried, filled } from "../model/sentences.js";
import { oddsLine } from "../rules/check.js";
import { kindOf, methodOf, tierOf } from "../rules/dials.js";
import { ON_RAY, OWN_SEQUENCER } from "../rules/fitting.js";
import { need } from "../rules/need.js";
import { trustedRoots } from "./enclaves.js";
import type { Exam } from "./exam.js";
import { sessionLines } from "./session.js";
import { ascii, beginning } from "./wording.js";

const SAID = WORDS.carried;

export function checkTrust(exam: Exam): string {
  need(same(exam.receipt.trust, trustList(exam)), "the trust list is not what the receipt rests on");
  return `${exam.receipt.trust.length} assumptions, all named`;
}

/** The list for people. A native job must carry the name of an engine that no member has used, so that is corrected. */
export function shownTrust(exam: Exam): string[] {
  const sentences: Record<string, string | undefined> = WORDS.sentences;
  const corrected = sentences[`kind.${exam.job().core.program.kind}.engine`];
  const frozen = carried("engine", { engine: exam.agreement().engine });
  return exam.receipt.trust.map((line) => (line === frozen ? (corrected ?? line) : line));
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
  const [tier, kind, check] = [tierOf(core), kindOf(core.program), exam.check()];
  const onRay = exam.offers().filter(({ capabilities }) => capabilities.includes(ON_RAY)).length;
  return [
    ledger(exam) + (core.demands.allow.includes(OWN_SEQUENCER) ? SAID.own_ledger : ""),
    ...sessionLines(exam),
    tier.who_sees,
    ...splitLines(core),
    filled(tier.asked, { asked: exam.asked().length, drawn: exam.drawn().length }),
    check ? oddsLine(check, exam.receipt.verdict) : methodOf(proof).trusted(exam.receipt.verdict),
    check?.allowsThinPool ? SAID.thin_pool : "",
    core.votes_on_files ? SAID.named_files : "",
    ...trustedRoots(exam),
    tier.dispute,
    SAID.operators,
    ...(channel.length ? [SAID.chosen, SAID.vouched] : [core.buy?.way === "auction" ? SAID.auction : SAID.weights]),
    engine ? carried("engine", { engine }) : kind.other_engines,
    jail(exam),
    onRay ? carried("ray", { count: onRay }) : "",
    same(core.resources, PLAIN) ? "" : SAID.resources,
    dataSets(core),
    causeLine(core),
    SAID.usage,
    suites(exam.receipt.bundles),
    SAID.tls,
    ...tier.caveats,
    ...kind.caveats.filter((line) => !(core.sealed_modules?.length && line === SAID.unsealed_model)),
    core.sealed_modules?.length ? SAID.sealed_program : "",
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
  const { genesis, escrow, handovers } = exam.receipt;
  const network = beginning(genesis.name, 32);
  const signer = short(exam.agreement().ledger_trust.signers[0]);
  if (!genesis.validators.length && !handovers.length) return carried("sequencer", { signer, network });
  const seats = exam.eras()[Number(exam.checkpointOf(escrow).era)];
  if (!genesis.validators.length) return carried("handed_over", { signer, network, tolerance: tolerance(seats) });
  return carried("validators", { network, tolerance: tolerance(seats), founders: genesis.ledger.length });
}

export function tolerance(seats: Seats): string {
  const strongest = accountsOf(seats.toSorted((one, other) => ascending(other.power, one.power)));
  const faults = strongest.filter((_, gone) => gone && exceedThirds(strongest.slice(gone), seats, 2n)).length;
  const count = seats.length;
  return carried(faults ? "tolerates" : "tolerates_none", { faults, count, s: count > 1 ? "s" : "" });
}

function jail(exam: Exam): string {
  const agreed = exam.receipt.verdict.rounds.flatMap((ended) => ended.agreed);
  const claims = exam.openings().flatMap(({ member, body }) => (among(agreed, member) ? [body.isolation] : []));
  if (!claims.length) return "";
  const common = distinct(claims[0]).filter((layer) => claims.every((layers) => layers.includes(layer)));
  const held = beginning(common.sort(compare).join(", ") || SAID.jail_none, 256);
  return carried("jail", { layers: held });
}

function dataSets({ data }: JobCore): string {
  const sets = data.map((use) => carried("data_set", { digest: short(use.digest), size: use.size_bytes })).join(", ");
  return sets && carried("data_sets", { sets });
}

function suites(bundles: readonly KeyBundle[]): string {
  const names = distinct(bundles.map(({ suite }) => suite)).sort();
  return carried("suites", { suites: names.join(", ") }) + (bundles.every(isPostQuantum) ? "" : SAID.suites_classical);
}

function ofProgram({ kind, profile, entry, digest }: Program): string {
  if (kind !== "runtime") return profile === "contract" ? SAID.contract : "";
  return carried("runtime", { entry: ascii(beginning(entry, 40)), digest: short(digest) });
}
