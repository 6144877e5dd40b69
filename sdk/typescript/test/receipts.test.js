import assert from "node:assert/strict";
import { test } from "node:test";
import { OtherVersion, PeerError, decode, readReceipt, receiptFile, verify } from "quorate";
import { checkDraw } from "../dist/client/draws.js";
import { circuitOf } from "../dist/plans/checker.js";
import { costOf } from "../dist/plans/cost.js";
import { requireClosed } from "../dist/plans/owners.js";
import { general, oneDecimal } from "../dist/receipt/wording.js";
import { bytes, fileOf, vector } from "./files.js";

const CASES = vector("receipts/cases.json");
const named = (name) => CASES.find((each) => each.name === name);

for (const each of CASES) {
  test(`published: ${each.name}`, () => {
    if (each.outcome === "other_version") return assert.throws(() => verify(fileOf(each), each), OtherVersion);
    const { outcome, step, line, steps } = verify(fileOf(each), each);
    assert.deepEqual([outcome, step, step < 0 ? line : ""], [each.outcome, each.step, each.line], line);
    assert.equal(steps.length, each.name === "proof_own" ? 0 : step + 1 || 15);
  });
}

test("the receipt of a chain is left to the command", () => {
  const file = `{"format":"quorate chain receipt 1"}\n${receiptFile(readReceipt(fileOf(named("plain"))))}\n`;
  for (const given of [file, Buffer.from(file)]) assert.throws(() => verify(given), /the receipt of a chain/);
});

test("a job for enclave hardware is left to the command", () => {
  const { outcome, line } = verify(Buffer.from(JSON.stringify(vector("mock_hardware_receipt.json"))), {});
  assert.equal(outcome, "invalid");
  assert.match(line, /cannot check a job for enclave hardware/);
});

test("only a job that used an engine names it", () => {
  const trustOf = (name) => verify(fileOf(named(name)), named(name)).trust.join(" ");
  assert.match(trustOf("plain"), /ran wasmtime/);
  assert.match(trustOf("native"), /without an engine/);
  assert.doesNotMatch(trustOf("native"), /wasmtime/);
});

test("the payments of a split vote are recomputed", () => {
  const names = ["split_vote_of_all", "split_vote_in_two_rounds", "split_vote_before_a_failure", "check_undecided"];
  for (const each of names.map(named))
    assert.match(verify(fileOf(each), each).steps[12].sentence, /recomputed to the unit/);
});

test("published: plans and their costs", () => {
  for (const { plan, cost, closed } of vector("plans.json")) {
    const found = () => costOf(circuitOf(decode("plan", bytes(plan))));
    if (cost)
      assert.deepEqual(found(), { rounds: cost.rounds, sentBytes: cost.sent_bytes, fuel: BigInt(cost.fuel) }, plan);
    else assert.throws(found, PeerError, plan);
    const forOwners = () => requireClosed(circuitOf(decode("plan", bytes(plan))));
    if (closed) forOwners();
    else assert.throws(forOwners, PeerError, plan);
  }
});

test("what is no receipt fails step 0, and another version is not judged", () => {
  for (const junk of ["", "null", "{}", "[".repeat(1e5) + "]".repeat(1e5), bytes("ff"), null, {}])
    assert.equal(verify(junk).step, 0);
  assert.throws(() => verify('{"receipt": {"genesis": {"version": 999}}}'), OtherVersion);
});

test("a trusted checkpoint shows a second history", () => {
  const [receipt, { network }] = [readReceipt(fileOf(named("plain"))), named("plain")];
  const checkpoint = decode("checkpoint", receipt.settlement.checkpoints[0].body);
  assert.equal(verify(receiptFile(receipt), { network, checkpoint }).outcome, "valid");
  assert.equal(verify(receipt, { network, checkpoint: { ...checkpoint, root: new Uint8Array(32) } }).step, 12);
});

test("numbers are worded as in Python", () => {
  assert.equal([1.25, 1.75, 0.35, 3].map(oneDecimal).join(" "), "1.2 1.8 0.3 3.0");
  assert.equal(
    [0, 0.001, 1048.576, 100000.5, 1073741.824].map(general).join(" "),
    "0 0.001 1048.58 100000 1.07374e+06",
  );
});

function drawOf(each, change = (receipt) => receipt) {
  const receipt = change(readReceipt(fileOf(each)));
  const { offers } = checkDraw(
    { ...receipt, draws: [receipt], rosters: [receipt.roster] },
    decode("job", receipt.job.body),
    receipt.genesis,
  );
  return [offers.map(({ provider }) => provider), receipt.offers.map(({ signer }) => signer)];
}

test("the client finds the members of a true draw", () => {
  for (const name of ["private", "audited", "validators", "before_the_upgrade", "upgraded", "first_keys"])
    assert.deepEqual(...drawOf(named(name)));
});

test("an enclave gets no key, because the client does not ask for its evidence", () => {
  assert.throws(() => drawOf(named("enclave")), /wraps no key for an enclave/);
});

test("no forged agreement, roster or escrow gets a key", () => {
  const ofTheLedger = [
    "the_escrow_holds_less",
    "the_escrow_is_younger_than_its_checkpoint",
    "a_field_before_its_protocol",
  ]; // these choose nobody
  // A draw has no proof of the requester's keys, and no confirmers. The receipt of a check lacks offers of its draw.
  const drawn = CASES.filter(
    ({ base, name }) => base !== "later_keys" && !base.startsWith("check") && name !== "vote_with_a_draw_of_confirmers",
  );
  for (const each of drawn.filter(({ step, name }) => step >= 5 && step <= 7 && !ofTheLedger.includes(name))) {
    assert.throws(() => drawOf(each), PeerError, each.name);
  }
  const unsigned = (signed) => ({ ...signed, salt: new Uint8Array(16) });
  for (const change of [
    (all) => ({ ...all, offers: all.offers.map(unsigned) }),
    (all) => ({ ...all, agreement: unsigned(all.agreement) }),
  ]) {
    assert.throws(() => drawOf(named("private"), change), PeerError);
  }
});
