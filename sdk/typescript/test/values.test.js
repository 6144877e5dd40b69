import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { MalformedBytes, decode, encode, valueDigest } from "quorate";
import { DESCRIPTION } from "../dist/model/forms.js";
import { fromJson, toJson } from "../dist/model/json.js";
import { RULES } from "../dist/model/rules.js";
import { ROOT, bytes, edited, vector } from "./files.js";

Error.stackTraceLimit = 0; // the stacks of so many errors would take most of the time

// With REFUSED_PART=2/5, only every fifth refused value is tried, from index 2 on.
const [part, parts] = (process.env.REFUSED_PART ?? "0/1").split("/").map(Number);

for (const [type, { noun }] of Object.entries(DESCRIPTION.types).filter(([, { noun }]) => noun)) {
  test(`the vectors of ${noun}`, () => {
    const [{ valid, refused, refused_of }, form] = [vector(`values/${noun}.json`), { form: "map", type }];
    for (const good of valid) {
      const value = decode(noun, bytes(good.bytes));
      assert.deepEqual(value, fromJson(form, good.value));
      assert.deepEqual(value, fromJson(form, JSON.parse(toJson(form, value))));
      assert.deepEqual([encode(value), valueDigest(value)], [bytes(good.bytes), bytes(good.digest)]);
    }
    const base = bytes(valid.find(({ name }) => name === refused_of).bytes);
    assert.ok(refused.length);
    for (const { fault, edits } of refused.filter((_, at) => at % parts === part))
      assert.throws(() => decode(noun, edited(base, edits, "hex")), MalformedBytes, fault);
  });
}

test("each type that a receipt can hold has its rules", () => {
  const { types } = JSON.parse(readFileSync(`${ROOT}/docs/spec/values.json`));
  const inBodies =
    "Job Offer Agreement EscrowOpened Checkpoint Assignment Ack Commit RoundClose RoundAbort DeliveryAck";
  const reached = new Set(`Receipt Settlement Output CallOutcome Plan ${inBodies}`.split(" "));
  for (const type of reached) {
    for (const [, inner] of JSON.stringify(types[type].fields).matchAll(/"type":"(\w+)"/g)) reached.add(inner);
    // The rules of Resources only repeat the bounds of its fields.
    assert.equal(type in RULES || type === "Resources", "rules" in types[type], type);
  }
});

test("a wrong value is not written, and the error names its field", () => {
  const core = decode("job_core", bytes(vector("sealed_job.json").core));
  for (const [field, changes] of [
    ["budget_micro", { budget_micro: 2 ** 53 }],
    ["budget_micro", { budget_micro: 2n ** 63n }],
    ["limits.fuel", { limits: { ...core.limits, fuel: 0n } }],
    ["limits.feul", { limits: { ...core.limits, feul: 1n } }],
    ["proof.threshold", { proof: { ...core.proof, replicas: 4, threshold: 2 } }],
    ["regions[0]", { regions: ["\ud800"] }],
    ["result_key", { privacy_level: "public" }],
  ]) {
    assert.throws(() => encode({ ...core, ...changes }), { name: "InvalidField", field });
  }
});
