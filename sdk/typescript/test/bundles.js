// Gives what the checker of bundles says about the cases of tests/e2e/publishing/test_verify_page.py.
import { findBundles } from "../dist/bundle/archives.js";
import { readStored } from "../dist/bundle/contents.js";
import { decodeRecipe, sha256Of } from "../dist/bundle/format.js";
import { encodeInput, encodeLock } from "../dist/bundle/job-values.js";
import { Tuple, readLiteral } from "../dist/bundle/python-literal.js";
import { checkRequestFile, isRequestFile, judgeRequestFile } from "../dist/bundle/requests.js";
import { parseKeyFile, parseSigner } from "../dist/bundle/trusted-keys.js";
import { checkBundle, judgeBundle } from "../dist/bundle/verify.js";
import { readZip } from "../dist/bundle/zip.js";
import { BadBundle, InvalidField, OtherVersion, UnreadableFile } from "../dist/generated/errors.js";

const blobOf = (base64) => new Blob([Buffer.from(base64, "base64")]);

/** Any error but a refusal ends the process. */
async function answerEach(cases, answer, refusal = () => null) {
  const answers = [];
  for (const one of cases) {
    try {
      answers.push(await answer(one));
    } catch (fault) {
      if (![BadBundle, InvalidField, OtherVersion, UnreadableFile].some((kind) => fault instanceof kind)) throw fault;
      answers.push(refusal(fault));
    }
  }
  return answers;
}

export function judgeBundles({ facts, cases }) {
  const judge = async ({ zip, signers = [], keys, network = "", id = "" }) => {
    const trust = { signers: keys ? [parseKeyFile(keys, Date.now())] : signers.map(parseSigner), network, id };
    const found = await findBundles(blobOf(zip));
    if (found.length !== 1) return { outcome: found.length ? "several" : "no_bundle" };
    const files = await found[0].list();
    if (isRequestFile(files)) return judgeRequestFile(await checkRequestFile(files, facts), trust);
    const bundle = await checkBundle(files, facts, found[0].beside);
    return { ...judgeBundle(bundle, trust), id: bundle.id, code: [...bundle.code] };
  };
  const refusal = (fault) => ({ outcome: fault instanceof BadBundle ? "invalid" : fault.name, reason: fault.message });
  return answerEach(cases, judge, refusal);
}

/** The digest of the input that a job of this recipe has without its files. */
export const digestInput = ({ facts, recipe }) =>
  sha256Of(encodeInput(decodeRecipe(Buffer.from(recipe)), [], new Uint8Array(), 1n, facts));

export const digestLock = (recipe) => sha256Of(encodeLock(decodeRecipe(Buffer.from(recipe)).runtime));

/** The digest of each file of each zip. */
export const unpackZips = (zips) =>
  answerEach(zips, async (zip) => {
    const digests = [];
    for (const file of await readZip(blobOf(zip), 1 << 20)) digests.push([file.name, sha256Of(await readStored(file))]);
    return Object.fromEntries(digests);
  });

function describe(value) {
  if (value === null || typeof value === "string") return value;
  if (typeof value === "bigint") return { int: `${value}` };
  if (value instanceof Tuple) return { tuple: value.items.map(describe) };
  if (value instanceof Uint8Array) return { bytes: [...value] };
  return value instanceof Map ? { dict: [...value].map((pair) => pair.map(describe)) } : value.map(describe);
}

export const readLiterals = (texts) => answerEach(texts, (text) => [describe(readLiteral(text))]);
