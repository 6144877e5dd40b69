import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { inspect } from "node:util";
import { blake3 as reference } from "@noble/hashes/blake3.js";
import { BadSeal, connect, hashesQuickly, job, python } from "quorate";
import { Keyring } from "../dist/client/keyring.js";
import { juryJob } from "../dist/client/market.js";
import { seal } from "../dist/client/sealing.js";
import { untilStartMs } from "../dist/client/slot-waits.js";
import { blake3 } from "../dist/crypto/blake3.js";
import { valueDigest } from "../dist/crypto/digests.js";
import { checkOwnership } from "../dist/crypto/ownership.js";
import { inChunks, wrap } from "../dist/crypto/sealing.js";
import { decode, encode } from "../dist/model/codec.js";
import { drawOrder } from "../dist/rules/selection.js";
import { ROOT, bytes, vector } from "./files.js";

const noise = (outputLength) => new Uint8Array(createHash("shake256", { outputLength }).digest());
const [KEY, PROGRAM] = [noise(32), readFileSync(`${ROOT}/examples/guests/reverse.wasm`)];
const GENESIS = { term_ms_max: 604_800_000, windows: { commit_ms: 10_000n, reveal_ms: 60_000n, cancel_ms: 10_000n } };

test("a job waits a day for busy providers, unless the term, a bond or the user allows less", () => {
  const waitOf = (draft) => untilStartMs(draft.build({}, 0n, GENESIS).core.timeouts);
  const plain = job(PROGRAM);
  assert.equal(waitOf(plain), 86_399_999n);
  assert.equal(waitOf(plain.timeouts({ transfer_ms: 7_000 })), 7_000n);
  assert.equal(waitOf(plain.replicas(4).timeouts({ run_ms: 40 * 3_600_000 })), 56_903_333n);
  assert.equal(waitOf(plain.replicas(4).demands({ bond_micro: 1_000_000n })), 900_000n);
});

test("the wait has a field of its own, unless the user sets only the transfer timeout", () => {
  const timesOf = (draft) => {
    const { timeouts, expires_ms } = draft.build({}, 0n, GENESIS).core;
    assert.ok(expires_ms > 3n * (timeouts.wait_ms ?? 0n));
    return [timeouts.transfer_ms, timeouts.wait_ms ?? 0n];
  };
  const plain = job(PROGRAM);
  assert.deepEqual(timesOf(plain), [300_000n, 86_099_999n]);
  assert.deepEqual(timesOf(plain.timeouts({ transfer_ms: 7_000 })), [7_000n, 0n]);
  assert.deepEqual(timesOf(plain.timeouts({ wait_ms: 9_000_000 })), [300_000n, 9_000_000n]);
});

test("a job is checked, unless it names a threshold or a check cannot serve it", () => {
  const plain = job(PROGRAM);
  for (const [draft, expected] of [
    [plain, "confirm 3 0"],
    [python(""), "confirm 3 0"],
    [plain.replicas(5), "confirm 5 0"],
    [plain.replicas(4, 3), "quorum 4 3"],
    [plain.replicas(4, 0), "quorum 4 0"],
    [plain.replicas(5).auction(), "quorum 5 0"],
    [plain.auction(), "quorum 4 3, quorum 3 3"],
    [plain.demands({ bond_micro: 1n }), "quorum 4 3, quorum 3 3"],
  ]) {
    const proofs = draft.variants().map((variant) => variant.build({}, 0n, GENESIS).core.proof);
    assert.equal(
      proofs.map(({ method, replicas, threshold }) => `${method} ${replicas} ${threshold}`).join(", "),
      expected,
    );
  }
});

test("only the default budget of a check grows with its pool", () => {
  const plain = job(PROGRAM);
  const budgetAmong = (operators) => plain.forPool(operators).build({}, 0n, GENESIS).core.budget_micro;
  assert.deepEqual([3, 5, 12].map(budgetAmong), [100_000_000n, 100_000_000n, 233_333_333n]);
  const drafts = [plain, plain.replicas(2), plain.budget(5), plain.replicas(4, 3), plain.auction()];
  assert.deepEqual(
    drafts.map(({ needsPoolSize }) => needsPoolSize),
    [true, true, false, false, false],
  );
});

test("a sealed job stays off Ray unless that is allowed", () => {
  const drafts = [job(PROGRAM), job(PROGRAM).demands({ allow: ["ray"] }), job(PROGRAM).publicInput("")];
  const signed = drafts.map((draft) => draft.build({}, 0n, GENESIS).core.demands);
  assert.deepEqual(
    signed.map(({ no_ray, allow }) => [no_ray, ...allow]),
    [[true], [false], [false]],
  );
});

test("each job that may draw random numbers has a fresh seed, unless one is named", () => {
  const seedOf = (draft) => decode("run_input", draft.build({}, 0n, GENESIS).input).workspace.seed;
  for (const draft of [job(readFileSync(`${ROOT}/examples/services/ring/ring.wasm`)), python("pass")]) {
    assert.equal(seedOf(draft).length, 32);
    assert.notDeepEqual(seedOf(draft), seedOf(draft));
    assert.deepEqual(seedOf(draft.seed(0)), seedOf(draft.seed(0)));
    assert.notDeepEqual(seedOf(draft.seed(0)), seedOf(draft.seed(1)));
  }
  assert.equal(job(PROGRAM).build({}, 0n, GENESIS).core.input_media, "");
});

test("our BLAKE3 equals noble's around the borders of blocks, chunks, lanes and windows", () => {
  assert.ok(hashesQuickly());
  const borders = [1, 64, 128, ...[1, 2, 3, 4, 5, 7, 8, 9, 16, 17, 32, 35].map((chunks) => 1024 * chunks)];
  for (const data of borders.flatMap((size) => [size + 1, size, size - 1]).map(noise)) {
    for (const mode of [{}, { key: KEY }, { context: noise(70) }]) {
      const parts = [data.subarray(0, 8), data.subarray(8, 8), data.subarray(8)];
      assert.deepEqual(blake3(parts, 64, mode), reference(data, { ...mode, dkLen: 64 }), `${data.length} bytes`);
    }
  }
  const large = noise(2_200_000); // its chaining values make the memory grow
  assert.deepEqual(blake3([large]), reference(large));
});

test("sealed content opens only whole, in order, and for its job", async () => {
  for (const data of [0, 65536, 65537, 17 * 65536].map(noise)) {
    const sealed = await inChunks("encrypt", KEY, data, KEY);
    assert.deepEqual(await inChunks("decrypt", KEY, sealed, KEY), data);
    await assert.rejects(inChunks("decrypt", KEY, sealed, noise(31)), BadSeal);
    for (const cut of [sealed.subarray(0, -1), sealed.subarray(0, -65552), sealed.subarray(65552)])
      await assert.rejects(inChunks("decrypt", KEY, cut, KEY), BadSeal);
  }
  await assert.rejects(wrap(new Uint8Array(1216), KEY, KEY), BadSeal);
});

test("a jury has the ownership proof of the disputed job, and a budget with the pledge", async () => {
  const sealed = decode("job", bytes(vector("sealed_job.json").job));
  const { core } = sealed;
  const body = encode((await seal({ ...core, privacy_level: "public" }, KEY)).job);
  const dispute = { core: valueDigest(core), surety_micro: 900n, members: [KEY, KEY] };
  const told = { job: body, dispute, proof: { replicas: 5 }, price_max_micro: 9n, attempt_max_micro: 1n };
  const jury = (budget) => juryJob("", told, {}, { ...GENESIS, bond_micro: 100n, caps: core }, budget);
  assert.equal(jury(9000n).core.timeouts.transfer_ms, 86_399_999n);
  assert.equal(jury(9000n).core.budget_micro, 2100n);
  assert.throws(() => jury(2049n), { name: "UnaffordableJob" });
  assert.equal(jury(2050n).core.budget_micro, 2050n);
  told.job = encode(sealed);
  assert.throws(() => jury(9000n), { name: "NotDisputable" });
  const disclosed = { ...sealed, core: { ...core, disputes: dispute } }; // as Python makes it
  checkOwnership(disclosed);
  dispute.core = KEY;
  assert.throws(() => checkOwnership(disclosed), { name: "BadSignature" });
});

test("the published draws", () => {
  for (const { roster, seed, order } of vector("cohort/draw.json").draws) {
    const found = drawOrder(roster, bytes(seed)).map((entry) => roster.indexOf(entry));
    assert.deepEqual(found, order);
  }
});

test("damaged keys are refused, and secrets are not shown", () => {
  const { identity_file, vault_file } = vector("sealed_job.json");
  const [key, vault] = [identity_file, vault_file].map(bytes);
  assert.throws(() => new Keyring({ key: key.with(70, ~key[70]), vaults: [vault] }), { field: "identity" });
  assert.throws(() => new Keyring({ key, vaults: [vault.with(0, ~vault[0])] }), { name: "WrongKey" });
  const keyring = new Keyring({ key, vaults: [vault] });
  assert.deepEqual(Object.keys(keyring.identity), ["bundle", "id"]);
  assert.equal(inspect([keyring.vault, job(PROGRAM).privateInput("secret")]), "[ Vault {}, Draft {} ]");
});

test("mistakes are named before anything is sent", async () => {
  for (const [name, field, mistake] of [
    ["NotWasm", "program", () => job("reverse.wasm")],
    ["MalformedModule", "program", () => job(PROGRAM.subarray(0, 40))],
    ["MissingEntry", "entry", () => job(PROGRAM, "main")],
    ["ContradictoryOptions", "input", () => job(PROGRAM).privateInput("a").publicInput("a")],
    ["ContradictoryOptions", "files", () => job(PROGRAM).files({ a: "" })],
    ["InvalidField", "input", () => job(PROGRAM).privateInput({})],
    ["InvalidField", "replicas", () => job(PROGRAM).replicas(1)],
    ["InvalidField", "budget", () => job(PROGRAM).budget(2 ** 53)],
    ["InvalidField", "runtime", () => python("", "perl")],
    ["InvalidField", "workspace.files", () => python("").files({ "../a": "" }).build({}, 0n)],
    ["InvalidField", "url", () => connect({ url: "http://192.0.2.1:7070", token: "a" })],
    ["InvalidField", "retries", () => connect({ url: "http://127.0.0.1", token: "a", retries: 3 })],
    ["NoNetwork", "QUORATE_HOME", () => connect({ home: import.meta.dirname })],
  ]) {
    await assert.rejects(async () => mistake(), { name, field });
  }
});
