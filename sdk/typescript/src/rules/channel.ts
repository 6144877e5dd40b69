/** Jobs that a channel pays. The ledger has seen only the opening of the channel. */
import { valueDigest } from "../crypto/digests.js";
import type { Agreement, EscrowOpened, Job, Roster } from "../generated/values.js";
import { type Bytes, same } from "../model/bytes.js";
import { decode } from "../model/codec.js";
import { methodOf } from "./dials.js";
import { need } from "./need.js";
import { spendAtMost } from "./pricing.js";

/** The event that funds a job. That of a channel gets the form of an escrow, and needs `checkChannel`. */
export function fundingOf(event: Bytes, terms: Agreement): EscrowOpened {
  if (!terms.channel.length) return decode("escrow_opened", event);
  const { network, height, time_ms } = decode("channel_opened", event);
  const held = { beacon: new Uint8Array(32), panel: null, escrow_micro: spendAtMost(terms) + terms.bond_micro };
  return { type: "escrow_opened", network, agreement: valueDigest(terms), job: terms.job, height, time_ms, ...held };
}

/** The requester opened this channel for this node and the one provider of the job. */
export function checkChannel(event: Bytes, job: Job, terms: Agreement, roster: Roster): void {
  const opened = decode("channel_opened", event);
  const named = [terms.requester, terms.node, roster.entries.map(({ provider }) => provider)];
  need(same([opened.network, opened.channel], [terms.network, terms.channel]), "the channel is not the agreed one");
  need(same([opened.payer, opened.node, [opened.payee]], named), "the channel is between other parties");
  need(methodOf(terms.proof).places === 1 && !job.core.call, "a channel pays only for a job of one provider");
  need(spendAtMost(terms) <= opened.amount_micro, "the channel holds less than the job may cost");
}
