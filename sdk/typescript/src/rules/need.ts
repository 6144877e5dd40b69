import { BadCommitment } from "../generated/errors.js";

/** Refuses evidence. The sentence says what is wrong with it. */
export function need(holds: unknown, sentence: string): asserts holds {
  if (!holds) throw new BadCommitment(sentence);
}
