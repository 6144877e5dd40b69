/** What a check reports, for the receipt of a job and for that of a service. */
import { QuorateError } from "../error.js";
import { OtherVersion } from "../generated/errors.js";
import type { WebReply, WebRequest } from "../generated/values.js";
import { refuseOtherRelease } from "./newer.js";

export interface StepResult {
  readonly number: number;
  readonly name: string;
  readonly holds: boolean;
  readonly sentence: string;
}

/** What the members of a service have signed. Anybody can open a service, so check that it is the one you mean. */
export interface ServiceAnswer {
  /** The id of the service. After it has ended, another one can take its name. */
  readonly service: string;
  readonly name: string;
  /** The number of the message. */
  readonly number: bigint;
  readonly timeMs: bigint;
  /** The digest of the program that answered. It is empty if the service had none. */
  readonly program: string;
  /** Those who have signed. */
  readonly operators: readonly string[];
  readonly request: WebRequest;
  readonly reply: WebReply;
}

export interface ReceiptCheck {
  readonly outcome: "valid" | "valid_simulated" | "unauthenticated" | "invalid";
  /** The step that failed, or -1. */
  readonly step: number;
  /** Show this first. */
  readonly line: string;
  readonly steps: readonly StepResult[];
  /** The id of the job. A service has none. This and the following fields are empty for an invalid receipt. */
  readonly job: string;
  /** Whether the job has a result. A valid receipt can also prove that it has none. */
  readonly accepted: boolean;
  readonly settled: boolean;
  readonly simulated: readonly string[];
  readonly trust: readonly string[];
  /** Only the receipt of a service has it. */
  readonly answer: ServiceAnswer | null;
}

export const NOTHING = { job: "", accepted: false, settled: false, simulated: [], trust: [], answer: null } as const;

/** The report on `given` if the step after `held` ends with `fault`. Throws a fault that is no verdict on the receipt. */
export function invalid(given: unknown, held: readonly StepResult[], name: string, fault: unknown): ReceiptCheck {
  if (!(fault instanceof QuorateError) || fault instanceof OtherVersion) throw fault;
  refuseOtherRelease(given);
  const step = held.length;
  const steps = [...held, { number: step, name, holds: false, sentence: fault.message }];
  return { outcome: "invalid", step, line: `INVALID: step ${step}, ${name}: ${fault.message}`, steps, ...NOTHING };
}
