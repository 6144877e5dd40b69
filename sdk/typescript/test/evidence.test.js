import assert from "node:assert/strict";
import { test } from "node:test";
import { EvidenceRefused, decode } from "quorate";
import { measured, verifySnp } from "../dist/attestation/snp.js";
import { hex } from "../dist/model/bytes.js";
import { vector } from "./files.js";

function finding({ evidence, roots, allow, at }) {
  const asked = [decode("attestation", new Uint8Array(Buffer.from(evidence, "base64"))), allow, BigInt(at)];
  try {
    const { root, reportData, measurement } = roots ? verifySnp(...asked, roots) : measured(...asked);
    return `${root} ${hex(reportData)}${hex(measurement)}`;
  } catch (fault) {
    if (fault instanceof EvidenceRefused) return fault.name;
    throw fault;
  }
}

test("published: evidence of enclaves", () => {
  for (const each of vector("evidence.json")) assert.equal(finding(each), each.found, each.name);
});

test("evidence of another family is refused by name", () => {
  assert.throws(() => measured({ family: "intel-tdx" }, [], 0n), /intel-tdx cannot be checked here/);
});
