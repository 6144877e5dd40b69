/** A report of AMD SEV-SNP, or of a simulated enclave: only the root differs. It mirrors `attestation/snp.py`. */
import * as errors from "../generated/errors.js";
import type { Attestation } from "../generated/values.js";
import { WORDS } from "../generated/words.js";
import { type Bytes, NONE, joined, same, utf8 } from "../model/bytes.js";
import { type Certificate, type Roots, chainOf, checkRevocations, fingerprint, holdsAt } from "./chains.js";
import { Item, OCTETS } from "./der.js";
import { ecdsaFits } from "./signatures.js";

export const SIMULATED = "sim-enclave";
const MAGIC = utf8("SIMTEE01");
const [REPORT_BYTES, SIGNED_END, AMD] = [0x4a0, 0x2a0, "2b060104019c7801"];
/** For the last arc of each extension that names a version of firmware: its byte in the report. */
const PLACES = { "01": 0x180, "02": 0x181, "03": 0x186, "08": 0x187 };
const TURIN_PLACES = { "09": 0x180, "01": 0x181, "02": 0x182, "03": 0x183, "08": 0x187 };

export interface Measured {
  readonly root: string;
  readonly rootKey: string;
  readonly measurement: Bytes;
  readonly reportData: Bytes;
}

const isZero = (data: Bytes) => data.every((byte) => !byte);

/** What genuine evidence says. `allow` names the weaknesses that are accepted. Throws a kind of EvidenceRefused. */
export function measured(evidence: Attestation, allow: readonly string[], nowMs: bigint): Measured {
  const { family, report } = evidence;
  if (family === "amd-snp") return verifySnp(evidence, allow, nowMs, WORDS.roots.amd);
  if (family !== SIMULATED) throw new errors.EvidenceRefused(`evidence of ${family} cannot be checked here`);
  if (!allow.includes(SIMULATED)) throw new errors.SimulatedEvidence("the enclave is SIMULATED");
  if (!same(report.subarray(0, MAGIC.length), MAGIC)) throw new errors.MalformedEvidence("the report lacks its magic");
  return verifySnp({ ...evidence, report: report.subarray(MAGIC.length) }, allow, nowMs, WORDS.roots.simulated);
}

export function verifySnp(evidence: Attestation, allow: readonly string[], nowMs: bigint, roots: Roots): Measured {
  const { report, certificates, collateral } = evidence;
  if (report.length !== REPORT_BYTES) throw new errors.MalformedEvidence(`the report has ${report.length} bytes`);
  if (isZero(report.subarray(SIGNED_END))) throw new errors.MaskedChip("the report is not signed");
  const number = (at: number) => new DataView(report.buffer, report.byteOffset).getUint32(at, true);
  const chain = chainOf(certificates, roots);
  const [[leaf, signer, root], rootKey] = [chain, fingerprint(chain[2])];
  checkSignature(report, leaf);
  if (number(0) < 2 || number(0) > 5 || number(0x34) !== 1)
    throw new errors.MalformedEvidence("the report is of an unknown version");
  checkChip(report, leaf);
  for (const [arc, at] of Object.entries(roots[rootKey] === "AMD ARK-Turin" ? TURIN_PLACES : PLACES)) {
    const certified = leaf.extensions.get(`${AMD}03${arc}`);
    if (!certified || Item.of(certified).number() !== report[at])
      throw new errors.ForeignChain("the certificate is for other firmware than the report");
  }
  if (!chain.every((link) => holdsAt(link, nowMs))) throw new errors.ExpiredEvidence("a certificate was not valid");
  if (collateral.length) checkRevocations(collateral, root, signer, nowMs);
  if (number(8) & (1 << 18)) throw new errors.UnsafeEnclave("a migration agent may copy the enclave's memory");
  if (number(0x30) > 3) throw new errors.UnsafeEnclave("the host asked for this report, not the enclave");
  if (number(8) & (1 << 19) && !allow.includes("debug")) throw new errors.DebugEnclave("the enclave is in debug mode");
  const [reportData, measurement] = [report.subarray(0x50, 0x90), report.subarray(0x90, 0xc0)];
  return { root: roots[rootKey], rootKey, measurement, reportData };
}

function checkSignature(report: Bytes, leaf: Certificate): void {
  const [r, s] = [SIGNED_END, SIGNED_END + 72].map((at) => report.subarray(at, at + 48).toReversed());
  const padded = isZero(report.subarray(SIGNED_END + 48, SIGNED_END + 72)) && isZero(report.subarray(SIGNED_END + 120));
  if (!padded || !ecdsaFits(leaf.key, joined([r, s]), report.subarray(0, SIGNED_END), 384, "compact"))
    throw new errors.AlteredEvidence("the signature of the report does not fit");
}

function checkChip(report: Bytes, { extensions }: Certificate): void {
  const [kind, chip, cloud] = [(report[0x48] >> 2) & 7, report.subarray(0x1a0, 0x1e0), extensions.get(`${AMD}05`)];
  if (kind === 1 && cloud?.length) return void Item.of(cloud);
  if (!kind && isZero(chip)) throw new errors.MaskedChip("the host has masked the id of the chip");
  let named = extensions.get(`${AMD}04`) ?? NONE;
  if ([10, 66].includes(named.length)) named = Item.of(named).content(OCTETS);
  if (kind || !same(named, chip.subarray(0, named.length)) || !isZero(chip.subarray(named.length)))
    throw new errors.ForeignChain("the certificate is for another chip than the report");
}
