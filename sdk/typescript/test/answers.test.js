// Receipts of services.
import assert from "node:assert/strict";
import { test } from "node:test";
import { OtherVersion, decode, readReceipt, readServiceReceipt, serviceReceiptFile, verify } from "quorate";
import { fileOf, vector } from "./files.js";

const CASES = vector("service_receipts/cases.json");
const PLAIN = CASES.find(({ name }) => name === "plain");
const answerFile = (each) => fileOf(each, "service_receipts");
const text = (data) => new TextDecoder().decode(data);

const asPublished = ({ number, timeMs, request, reply, ...same }) => ({
  ...same,
  number,
  time_ms: timeMs,
  request: `${request.method} ${request.target}`,
  request_body: text(request.body),
  status: reply.status,
  reply_body: text(reply.body),
});

for (const each of CASES) {
  test(`published: ${each.name}`, () => {
    const report = verify(answerFile(each), each);
    const { outcome, step, line, steps, answer, job, accepted } = report;
    assert.deepEqual([outcome, step, steps.length], [each.outcome, each.step, each.step + 1 || 6], line);
    assert.deepEqual([job, accepted], ["", false]);
    if (step !== 0) assert.deepEqual(verify(readServiceReceipt(answerFile(each)), each), report);
    if (step >= 0)
      return assert.ok(!answer && line.startsWith(each.line) && steps[step].sentence.includes(each.reason), line);
    const wide = { number: BigInt(each.answer.number), time_ms: BigInt(each.answer.time_ms) };
    assert.deepEqual([line, asPublished(answer)], [each.line, { ...each.answer, ...wide }]);
    assert.deepEqual(report.trust, JSON.parse(answerFile(each)).receipt.trust);
  });
}

test("a trusted checkpoint shows a second history", () => {
  const [receipt, { network }] = [readServiceReceipt(answerFile(PLAIN)), PLAIN];
  const checkpoint = decode("checkpoint", receipt.seats.proven.checkpoints[0].body);
  assert.equal(verify(serviceReceiptFile(receipt), { network, checkpoint }).outcome, "valid");
  assert.equal(verify(receipt, { network, checkpoint: { ...checkpoint, root: new Uint8Array(32) } }).step, 2);
});

test("a broken value fails step 0, and another version is not judged", () => {
  const receipt = readServiceReceipt(answerFile(PLAIN));
  for (const junk of [{ type: "service_receipt" }, { ...receipt, words: [] }]) assert.equal(verify(junk).step, 0);
  const later = { ...receipt, genesis: { ...receipt.genesis, version: 999n } };
  assert.throws(() => verify(later), OtherVersion);
  assert.throws(() => readServiceReceipt(serviceReceiptFile(later)), OtherVersion);
});

test("the receipt of a service is never read as that of a job", () => {
  assert.throws(() => readReceipt(answerFile(PLAIN)), { name: "MalformedBytes", fix: "use readServiceReceipt" });
});
