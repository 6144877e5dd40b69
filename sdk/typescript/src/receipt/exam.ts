/** A receipt being checked. Each part is decoded at its first use, so a fault shows in the step that needs it. */
import { Verifier, bodyOf } from "../crypto/batch.js";
import { checkProven, erasOf } from "../crypto/checkpoints.js";
import { digest, valueDigest } from "../crypto/digests.js";
import type * as v from "../generated/values.js";
import { type Bytes, hex, same } from "../model/bytes.js";
import { decode } from "../model/codec.js";
import { circuitOf } from "../plans/checker.js";
import { costOf } from "../plans/cost.js";
import { type Terms, gathered } from "../rules/ballots.js";
import { fundingOf } from "../rules/channel.js";
import { checkOf, isCheck } from "../rules/check.js";
import { need } from "../rules/need.js";
import { pricesFor } from "../rules/pricing.js";
import { drawnMembers } from "../rules/selection.js";
import { rootLine } from "./enclaves.js";

const OWNERS_MEDIA = "application/vnd.quorate.owners";

export function once<T>(make: () => T): () => T {
  let made: T | undefined;
  return () => (made ??= make());
}

const statements = ({ assignments, commits, close, abort }: v.RoundRecord) =>
  [...assignments, ...commits, close, abort].filter((signed) => signed !== null);

/** Wherever they stand, so that a statement in a new field is verified too. */
function signedIn(item: unknown): v.Signed[] {
  if (typeof item !== "object" || !item || item instanceof Uint8Array) return [];
  return "type" in item && item.type === "signed" ? [item as v.Signed] : Object.values(item).flatMap(signedIn);
}

export class Exam {
  constructor(
    readonly receipt: v.Receipt,
    readonly pinnedNetwork?: Bytes,
    private readonly pinned?: v.Checkpoint,
  ) {}

  readonly network = once(() => valueDigest(this.receipt.genesis));
  readonly signed = once(() => signedIn(this.receipt));
  readonly replaced = once(() => this.receipt.replaced && decode("keys_replaced", this.receipt.replaced.event));
  /** Later keys count for the account that `replaced` names. Step 7 proves that event. */
  readonly verifier = once(() => {
    const [made, event] = [new Verifier(this.network(), this.receipt.bundles, this.receipt.stamps), this.replaced()];
    if (event && made.keys.delete(hex(valueDigest(event.bundle)))) made.keys.set(hex(event.account), event.bundle);
    return made;
  });
  readonly eras = once(() => erasOf(this.receipt.genesis, this.receipt.handovers));
  readonly job = once(() => bodyOf(this.receipt.job, "job"));
  readonly jobId = once(() => digest("job", this.receipt.job.body));
  readonly gathering = once(() =>
    this.job().core.input_media === OWNERS_MEDIA ? decode("gathering", this.receipt.program) : null,
  );
  readonly circuit = once(() => circuitOf(decode("plan", this.gathering()?.proposal.plan ?? this.receipt.program)));
  readonly planCost = once(() => costOf(this.circuit()));
  readonly agreement = once(() => bodyOf(this.receipt.agreement, "agreement"));
  readonly agreementId = once(() => digest("agreement", this.receipt.agreement.body));
  readonly offers = once(() => this.receipt.offers.map((signed) => bodyOf(signed, "offer")));
  readonly opened = once(() => fundingOf(this.receipt.escrow.event, this.agreement()));
  readonly drawn = once(() => drawnMembers(this.receipt.roster, this.agreement(), this.opened().beacon));
  readonly asked = once(() => this.ballots().flatMap(({ assigned }) => assigned));
  readonly openings = once(() => this.receipt.rounds.flatMap(({ openings }) => openings));
  readonly rootLines = once((): string[] => this.receipt.evidence.map((found) => rootLine(this, found)));
  readonly settlement = once(() => this.receipt.settlement && decode("settlement", this.receipt.settlement.event));
  readonly confirmers = once(() =>
    this.receipt.confirmers ? decode("confirmers_drawn", this.receipt.confirmers.event) : undefined,
  );
  readonly check = once(() =>
    isCheck(this.agreement().proof) ? checkOf(this.job().core, this.receipt.roster, this.confirmers()) : undefined,
  );
  readonly terms = once((): Terms => ({
    agreement: this.agreement(),
    job: this.job(),
    id: this.agreementId(),
    members: this.drawn().map(({ provider }) => provider),
    prices: new Map(this.offers().map((offer) => [hex(offer.provider), pricesFor(this.job().core, offer)])),
    check: this.check(),
  }));
  readonly ballots = once(() =>
    gathered(this.terms(), [...this.receipt.rounds.flatMap(statements), ...this.receipt.deliveries], this.openings()),
  );

  isOurs(item: { network: Bytes; agreement: Bytes }): boolean {
    return same([item.network, item.agreement], [this.network(), this.agreementId()]);
  }

  /** The checkpoint that proves that an event is in the ledger's log. */
  checkpointOf(proven: v.Proven): v.Checkpoint {
    return requireOneLog(checkProven(proven, this.receipt.genesis, this.eras(), this.verifier()), this.pinned);
  }
}

/** Returns `found`, unless the checkpoint that the reader trusts contradicts it. */
export function requireOneLog(found: v.Checkpoint, pinned?: v.Checkpoint): v.Checkpoint {
  const agrees = pinned?.size !== found.size || same(pinned.root, found.root);
  need(agrees, `the ledger has shown another log of ${found.size} events`);
  return found;
}

export const notAfter = (one: Pick<v.Checkpoint, "height" | "time_ms">, other: typeof one): boolean =>
  one.height <= other.height && one.time_ms <= other.time_ms;
