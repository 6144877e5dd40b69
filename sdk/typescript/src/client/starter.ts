/** The file that starts a script, as under `quorate run`. Without it, numpy would count in 32 bits. */
import { STARTER } from "../generated/starter.js";
import type { ElementOutcome, RunFile } from "../generated/values.js";

/** Adapting a library costs fuel, so only those that the sources mention are adapted beforehand. */
export function starterFor(files: readonly RunFile[]): [path: string, text: string] {
  const sources = files.filter(({ path }) => path.endsWith(".py"));
  const code = sources.map(({ content }) => new TextDecoder().decode(content)).join("\n");
  const mentioned = STARTER.mentions.filter(({ words }) => words.some((word) => code.includes(word)));
  return [STARTER.path, STARTER.before + JSON.stringify(mentioned.map(({ module }) => module)) + STARTER.after];
}

/** The starter's own notes are no file of the script. */
export const withoutRecord = (run: ElementOutcome): ElementOutcome => ({
  ...run,
  files: run.files.filter(({ path }) => path !== STARTER.record),
});
