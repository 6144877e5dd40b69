/** Whether the ledger applied the outcome of a contract call as it should. A receipt cannot show other calls. */
import { MalformedBytes } from "../generated/errors.js";
import type { CallOutcome, ContractCall, JobCore, Payment, Settlement } from "../generated/values.js";
import { type Bytes, same } from "../model/bytes.js";
import { decode } from "../model/codec.js";
import { SHORT_ID_BYTES } from "../model/rules.js";
import { need } from "../rules/need.js";

/** The payments that follow from a call, and how much of its deposit went back. */
export interface CallEffect {
  readonly payments: readonly Payment[];
  readonly refundMicro: bigint;
}

/** `output` is the one that the members agreed on, or empty. */
export function effectOf({ call, requester }: JobCore, output: Bytes, settlement: Settlement): CallEffect {
  const settled = settlement.call;
  need(same(settled?.contract, call?.contract), "the settlement and the job do not name the same call");
  if (!call || !settled) return { payments: [], refundMicro: 0n };
  const [allowed, head] = [possible(call, output, settlement), [settled.state, settled.version]];
  need(allowed.includes(settled.result), `the call was settled as ${settled.result}, not as ${allowed.join(" or ")}`);
  need(settled.result !== "conflict" || !same(head, [call.state, call.version]), "there is no conflict");
  if (settled.result !== "applied") return { payments: [], refundMicro: call.deposit_micro };
  const outcome = succeeded(output)!;
  need(same(head, [outcome.state, call.version + 1n]), "the head is not the one that the outcome leads to");
  const [paidIn, paidOut] = ["deposit", "transfer"].map((why) =>
    settlement.payments.filter(({ reason }) => reason === why),
  );
  const deposit: Payment = {
    source: requester,
    account: call.contract,
    amount_micro: call.deposit_micro,
    reason: "deposit",
  };
  need(same(paidIn, call.deposit_micro ? [deposit] : []), "the deposit is not as the call says");
  const wanted = outcome.transfers.flatMap(({ to, amount_micro }) =>
    amount_micro ? [[call.contract, to, amount_micro]] : [],
  );
  const made = paidOut.map(({ source, account, amount_micro }) => [
    source,
    account.subarray(0, SHORT_ID_BYTES),
    amount_micro,
  ]);
  need(same(made, wanted), "the transfers are not those of the outcome");
  return { payments: [...paidIn, ...paidOut], refundMicro: 0n };
}

function possible(call: ContractCall, output: Bytes, { accepted, cause }: Settlement): string[] {
  if (!accepted) return ["void"];
  if (cause !== "settle" && !output.length) return ["unseen", "failed", "read", "conflict", "unpayable"];
  const outcome = succeeded(output);
  const reads = outcome && same(outcome.state, call.state) && !outcome.transfers.length && !call.deposit_micro;
  const found = !outcome ? ["failed"] : reads ? ["read"] : ["applied", "conflict", "unpayable"];
  return cause === "settle" ? found : [...found, "unseen"];
}

function succeeded(output: Bytes): CallOutcome | null {
  try {
    const { status, stdout } = decode("output", output);
    const outcome = decode("call_outcome", stdout);
    return status === "success" && outcome.status === "ok" ? outcome : null;
  } catch (fault) {
    if (fault instanceof MalformedBytes) return null;
    throw fault;
  }
}
