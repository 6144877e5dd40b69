/** The file that starts a script, as under `quorate run`. Without it, numpy would count in 32 bits. */
import { InvalidField } from "../generated/errors.js";
import { STARTER } from "../generated/starter.js";
import type { ElementOutcome, RunFile } from "../generated/values.js";

/** It comes on top of a small named limit. Starting takes about a third of it. */
export const STARTER_FUEL = 10n ** 9n;
const READS_LOCAL_TIME =
  /\b(now|today|astimezone)\(\)|\b(localtime|mktime|ctime|time\.strftime)\(|\bfromtimestamp\([^,()]*\)/;
const NEVER_LACKED = new RegExp(STARTER.neverLacked);
const UTC = /^(:?(Etc\/)?(UTC|GMT)0?)?$/;

/**
 * Adapting a library costs fuel, so only those that the sources mention are adapted beforehand. A job that `isTight`
 * has no fuel to spare, and gets a starter only if its whole numbers need one.
 */
export function starterFor(files: readonly RunFile[], zone = "", isTight = false): [path: string, text: string] | null {
  const sources = files.filter(({ path }) => path.endsWith(".py"));
  const code = sources.map(({ content }) => new TextDecoder().decode(content)).join("\n");
  const mentioned = STARTER.mentions.filter(({ words }) => words.some((word) => code.includes(word)));
  if (!UTC.test(zone) && READS_LOCAL_TIME.test(code))
    throw new InvalidField("the script's local time would be UTC", {
      field: "TZ",
      fix: "leave it out, or use quorate api",
    });
  if (isTight && !mentioned.some(({ module }) => ["numpy", "sys"].includes(module))) return null;
  return [STARTER.path, STARTER.before + JSON.stringify(mentioned.map(({ module }) => module)) + STARTER.after];
}

/** The starter's own notes are no file of the script. */
export const withoutRecord = (run: ElementOutcome): ElementOutcome => ({
  ...run,
  files: run.files.filter(({ path }) => path !== STARTER.record),
});

/** The files or the hosts that the run looked for in vain. Its record alternates between a kind and a text. */
export function lackedBy({ files }: ElementOutcome, sought: "missing" | "hosts"): string[] {
  const words = new TextDecoder().decode(files.find(({ path }) => path === STARTER.record)?.content).split("\0");
  const lacked: string[] = [];
  for (let at = 0; at + 1 < words.length; at += 2) {
    const [kind, text] = [words[at], words[at + 1].replace(/^\/+/, "")];
    if (kind === "sockets" && sought === "hosts") lacked.push("the network");
    else if (kind === sought && !NEVER_LACKED.test(text)) lacked.push(text);
  }
  return lacked;
}
