/**
 * Whether agreement, roster and offers keep to a job. The client asks before it gives out keys, and the reader of a
 * receipt at the end, because neither trusts the node.
 */
import { bodyOf } from "../crypto/batch.js";
import { trustOf } from "../crypto/checkpoints.js";
import { digest, valueDigest } from "../crypto/digests.js";
import { isPostQuantum } from "../crypto/signing.js";
import type * as v from "../generated/values.js";
import { dividedUp, max, sum } from "../model/amounts.js";
import { among, hex, isSortedSet, same, short } from "../model/bytes.js";
import { isCheck } from "./check.js";
import { agreedProof, kindOf, tierOf } from "./dials.js";
import { need } from "./need.js";
import { functionFor, priceAtMost, pricesFor, spendAtMost } from "./pricing.js";
import { COHORT_MAX, canBeAsked, neighbourhoodsIn } from "./selection.js";

export const OWN_SEQUENCER = "own-sequencer";
export const ON_RAY = "runs-on:ray";
const CLASSES_TOO_SMALL: Record<v.Program["wasm_tier"], string[]> = {
  none: [],
  light: ["Minimal"],
  full: ["Minimal", "Community"],
};

/** The caller checks the signature. */
export function fittingAgreement(signed: v.Signed, job: v.Job, genesis: v.Genesis): v.Agreement {
  const [terms, { core }] = [bodyOf(signed, "agreement"), job];
  need(same(signed.signer, core.node), "the agreement is not signed by the node that the job names");
  const named = [terms.network, terms.job, terms.requester, terms.node];
  need(same(named, [core.network, valueDigest(job), core.requester, core.node]), "the agreement is of another job");
  need(
    same(terms.proof, agreedProof(core.proof, genesis)),
    "the agreement has another proof than the job and its network",
  );
  need(same(terms.timeouts, core.timeouts), "the agreement has other clocks than the job");
  need(terms.bond_micro === genesis.bond_micro, "the bond is not that of the network");
  need(spendAtMost(terms) <= core.budget_micro, "the agreement may cost more than the budget of the job");
  need(same(terms.ledger_trust, trustOf(genesis)), "the agreement trusts a ledger that is not of this network");
  const own = [terms.requester, terms.node].some((id) => among(terms.ledger_trust.signers, id));
  need(!own || core.demands.allow.includes(OWN_SEQUENCER), "the requester's side orders the ledger itself");
  return terms;
}

export function checkRosterFits(roster: v.Roster, terms: v.Agreement, job: v.Job, genesis: v.Genesis): void {
  const [{ entries }, { results, enclave }, { operators, shunned }] = [roster, tierOf(job.core), job.core.demands];
  need(same(roster.network, terms.network), "the roster is of another network");
  need(entries.length, "the roster is empty");
  need(isSortedSet(entries.map(({ provider }) => provider)), "the roster is not sorted, or names one twice");
  const founders = new Map(genesis.accounts.map((account) => [hex(valueDigest(account.bundle)), account]));
  for (const { provider, operator, neighbourhood } of entries) {
    const was = founders.get(hex(provider)) ?? { operator, neighbourhood };
    need(
      was.operator === operator && was.neighbourhood === neighbourhood,
      "the roster names another operator than the genesis",
    );
    const wanted = !shunned.includes(operator) && (!operators.length || operators.includes(operator));
    need(wanted, `provider ${short(provider)} belongs to ${operator}, whom the job excludes`);
  }
  if (isCheck(terms.proof)) requireTermsOfCheck(roster, terms, job.core);
  else need(entries.every(canBeAsked), "the roster has an entry without an offer");
  const joint = results > 1;
  need(terms.proof.method !== "attestation" || terms.attested, "the proof needs an enclave, and the job has none");
  need(
    terms.results === results && terms.by_neighbourhood === joint && terms.attested === !!enclave,
    "the agreement draws or delivers otherwise than the privacy tier",
  );
  need(job.parts.length === (joint ? terms.proof.replicas : 0), `the input has ${job.parts.length} parts`);
  if (!joint) return;
  need(terms.rounds === 1 && !terms.reserves, "members that compute together have one round and no reserves");
  const homes = new Map(entries.map((entry) => [entry.operator, entry.neighbourhood]));
  const settled = entries.every((entry) => homes.get(entry.operator) === entry.neighbourhood);
  need(settled, "the roster puts an operator into two neighbourhoods");
  need(neighbourhoodsIn(roster) >= terms.proof.replicas, "the roster has too few neighbourhoods");
}

function requireTermsOfCheck({ entries }: v.Roster, terms: v.Agreement, core: v.JobCore): void {
  need(
    !core.privacy.length && !core.buy && !core.demands.bond_micro && !core.call && !core.disputes,
    "a check has no privacy tier, way to buy, bond or providers that the ledger chooses",
  );
  need(
    terms.rounds === 1 && !terms.reserves && !terms.channel.length && !terms.proof.threshold,
    "a check has one round, and no reserves, channel or threshold",
  );
  need(
    terms.proof.replicas > 1 && entries.length <= COHORT_MAX,
    `a check needs 2 runs, and has at most ${COHORT_MAX} providers`,
  );
}

/** `bundle` has the keys with which the caller has checked the signature. */
export function fittingOffer(
  signed: v.Signed,
  bundle: v.KeyBundle,
  roster: v.Roster,
  terms: v.Agreement,
  job: v.Job,
): v.Offer {
  const { core } = job;
  const [offer, name] = [bodyOf(signed, "offer"), short(signed.signer)];
  const entry = roster.entries.find(({ provider }) => same(provider, signed.signer));
  need(same(entry?.offer, digest("offer", signed.body)), `the offer of ${name} is not the one in the roster`);
  need(
    same([offer.network, offer.provider], [terms.network, signed.signer]),
    `the offer of ${name} is not as the roster says`,
  );
  need(terms.engine === engineFor(core.program, offer), `${name} offers another engine`);
  for (const [field, fits] of Object.entries(covered(core, offer)))
    need(fits, `${name} does not meet the job's ${field}`);
  const prices = pricesFor(core, offer);
  const affordable =
    priceAtMost(prices, job) <= terms.price_max_micro && prices.attempt_micro <= terms.attempt_max_micro;
  need(affordable, `${name} asks for more than the agreement covers`);
  need(!core.demands.require_post_quantum || isPostQuantum(bundle), `${name} has no post-quantum signature`);
  return offer;
}

/** Two builds of a function never vote together. Where nobody votes, any build will do. */
function engineFor(program: v.Program, offer: v.Offer): string {
  const [{ any_engine }, called] = [kindOf(program), functionFor(program, offer)];
  if (called) return program.profile === "repeatable" ? `build ${hex(called.build).slice(0, 48)}` : "";
  return any_engine ? "" : offer.engine;
}

function capabilitiesFor(program: v.Program): string[] {
  const { kind, digest, entry, profile, wasm_tier, dependencies } = program;
  const named = new Map(
    Object.entries({
      runtime: short(digest),
      container: entry,
      pinned_container: entry,
      function: entry,
      native: entry,
      bytecode: "contract",
    }),
  );
  const which = named.get(kind) ?? profile;
  return [
    `${kind}:${which}`,
    ...(wasm_tier === "none" ? [] : [`tier:${wasm_tier}`]),
    ...(dependencies.length ? ["wasm:linked"] : []),
    ...(program.needs_second_engine ? ["wasm:engine-2"] : []),
  ];
}

/** A simulated enclave needs a gateway, and earns no premium. */
function servesTier(core: v.JobCore, offer: v.Offer): boolean {
  const { enclave, wraps_keys } = tierOf(core);
  if (!enclave) return !wraps_keys || offer.seal_key.length > 0;
  const dear = offer.tiers.some(({ name, per_mille }) => name === "enclave" && per_mille > 1000);
  return offer.enclave?.family === enclave && !CLASSES_TOO_SMALL.full.includes(offer.device_class) && !dear;
}

function covered(core: v.JobCore, offer: v.Offer): Record<string, boolean> {
  const { program, limits, resources, demands } = core;
  const within = (some: readonly string[], all: readonly string[]) => some.every((word) => all.includes(word));
  const dataBytes = sum(
    core.data.map((use) => BigInt(use.size_bytes)).map((size) => size + 16n * dividedUp(size, 1n << 18n)),
  );
  const tiers = offer.tiers.map(({ name }) => name);
  const called = functionFor(program, offer);
  const disk = program.kind === "native" ? "disk:native" : "disk:container";
  return {
    wasm_tier: !CLASSES_TOO_SMALL[program.wasm_tier].includes(offer.device_class),
    program: within(capabilitiesFor(program), offer.capabilities),
    function: called ? called.exact || program.profile !== "repeatable" : program.kind !== "function",
    memory_bytes: limits.memory_bytes <= offer.memory_bytes_max,
    fuel: limits.fuel <= offer.fuel_max,
    cpu_cores: resources.cpu_cores <= offer.cpu_cores,
    storage_bytes: max(resources.storage_bytes, dataBytes) <= offer.storage_bytes,
    scratch_bytes: !core.scratch_bytes || offer.capabilities.includes(disk),
    segment: !core.segment || (offer.protocol ?? 0n) >= 14n,
    bandwidth_bytes_per_s: resources.bandwidth_bytes_per_s <= offer.bandwidth_bytes_per_s,
    gpu_units: resources.gpu_units <= offer.gpu_units,
    regions: !core.regions.length || core.regions.includes(offer.region),
    privacy: within(core.privacy, tiers) && servesTier(core, offer),
    jail_layers_min: within(demands.jail_layers_min, offer.isolation),
    enclave_code: !demands.enclave_code.length || same(demands.enclave_code, offer.enclave?.measurement),
    no_ray: !demands.no_ray || !offer.capabilities.includes(ON_RAY),
    "list of allowed simulations": within(offer.simulated, demands.allow),
  };
}
