// Stories for a real network. tests/e2e/clients/test_typescript.py starts it, and gives each story what it needs.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import * as quorate from "quorate";
import { call, connect, decode, encode, job, python, readIdentity, receiptFile, sold, verify } from "quorate";
import { connectOver } from "../dist/client/connecting.js";
import { contractOf } from "../dist/client/programs.js";
import { hex } from "../dist/model/bytes.js";
import { overHttp } from "../dist/node/http.js";
import { bytes } from "./files.js";

const text = (data) => new TextDecoder().decode(data);

export async function opens({ id, ...options }) {
  return (await (await connect(options)).wait(id)).text();
}

export async function thereAndBack({ program, other, ...options }) {
  const q = await connect(options);
  const draft = job(bytes(program)).privateInput("edoN morf".repeat(40_000)).replicas(3).name("there and back");
  const [quote, id] = [await q.quote(draft), await q.submit(draft)];
  const [result, receipt] = [await q.wait(id), await q.receipt(id)];
  assert.ok(result.isProvedBy(receipt) && !result.isProvedBy(await q.receipt(other)));
  assert.ok(quote.least_micro <= result.paidMicro && result.paidMicro <= quote.most_micro);
  assert.equal((await q.list({ text: "there and", limit: 1 })).jobs[0].job, id);
  assert.equal(await q.logs(id), "");
  assert.equal(await q.door.ask("has_blob", { digest: "1".repeat(64) }), false);
  assert.ok(quote.seals_program && (await q.status(id)).seals_program);
  assert.ok(!Buffer.from((await q.prepare(draft)).code).includes(bytes(program).subarray(0, 16)));
  await assert.rejects(q.wait("0".repeat(64)), quorate.UnknownJob);
  await assert.rejects(q.submit(draft.limits({ fuel: 2n ** 62n })), { name: "AboveCap", field: "fuel" });
  return { id, receipt: receiptFile(receipt), other: (await q.wait(other.slice(0, 12))).text() };
}

export async function commands({ home, totals, talker, endless }) {
  const q = await connect({ home });
  const sums = await q.wait(await q.submit(job(bytes(totals)).arguments(";").privateInput("1;2\n3;4\n", "5;6\n")));
  const starved = await q.wait(await q.submit(job(bytes(totals)).publicInput("1").limits({ fuel: 10 }).trust()));
  assert.deepEqual([starved.ok, starved.status], [false, "out_of_fuel"]);
  assert.throws(() => starved.text(), quorate.JobFailed);
  const id = await q.submit(
    job(bytes(talker)).privateInput(bytes(endless)).limits({ fuel: 5e12, run_ms: 300_000 }).trust(),
  );
  const live = text((await q.follow(id).next()).value.data);
  await assert.rejects(q.result(id), quorate.NotFinished);
  await assert.rejects(q.wait(id, { signal: AbortSignal.timeout(100) }), { name: "TimeoutError" });
  assert.equal((await q.cancel(id)).state, "cancelled");
  await assert.rejects(q.result(id), quorate.JobCancelled);
  return { sums: sums.elements().map(({ output }) => text(output)), live };
}

export async function dataSet({ home, program, input }) {
  const [q, long] = [await connect({ home }), new Uint8Array(4 * 2 ** 20 + 7)];
  long.set(new TextEncoder().encode("the end"), 4 * 2 ** 20);
  const data = await q.addData({ "b/long": long, a: "first" });
  const draft = job(bytes(program)).privateInput(bytes(input)).data(data).trust();
  const result = await q.wait(await q.submit(draft));
  await q.removeData(data);
  await assert.rejects(q.submit(draft), quorate.UnknownData);
  await assert.rejects(q.addData({ ["a".repeat(2000)]: "" }), quorate.InvalidField);
  return result.text();
}

const runner = (q) => async (draft) => q.wait(await q.submit(draft));

export async function usualCheck({ home, program }) {
  const [q, draft] = [await connect({ home }), job(bytes(program)).privateInput("kcehc")];
  const operators = (await q.quote(draft)).offers.map(({ operator }) => operator).sort();
  const among = (count) => draft.demands({ operators: operators.slice(0, count) });
  const hurried = (each) => runner(q)(each.timeouts({ match_ms: 2_000 }));
  await assert.rejects(hurried(among(2)), { name: "CohortTooLarge", message: /only 2 .*; fix: .*fewer replicas/ });
  const found = [];
  for (const each of [draft, among(3), among(2).replicas(2), draft.demands({ allow: ["thin-pool"] })]) {
    const result = await runner(q)(each);
    assert.deepEqual([result.text(), result.voted], ["check", true]);
    const { line, trust } = verify(await q.receipt(result.job), q);
    found.push([line.match(/among \d operators/)[0], trust.join().includes("thin-pool")]);
  }
  assert.equal((await q.quote(draft.replicas(2))).budget_micro, 150_000_000n);
  const single = await q.quote(draft.rerun(10));
  await assert.rejects(hurried(draft.budget(single.escrow_micro)), quorate.UnaffordableJob);
  return found;
}

export async function withFewCredits({ home, program }) {
  const [q, draft] = [await connect({ home }), job(bytes(program)).privateInput("roop")];
  const refusal = await runner(q)(draft).catch((error) => error.name);
  return [refusal, (await runner(q)(draft.limits({ fuel: 1e9 }))).vote];
}

export async function submits({ home, program }) {
  return (await connect({ home })).submit(job(bytes(program)).privateInput("ekawa"));
}

export async function functions({ home }) {
  const q = await connect({ home });
  assert.ok((await q.market({ function: "search" })).offers.length);
  const search = sold("search").arguments("flood").files({ "may.txt": "The flood came.", "june.txt": "It was dry." });
  for (const draft of [search, search.replicas(3), sold("search").arguments("flood").publicInput("The flood came.")]) {
    const [quote, result] = [await q.quote(draft), await runner(q)(draft)];
    assert.match(result.text(), /^[^\n]*The flood came.\n$/);
    assert.ok(result.voted);
    assert.ok(result.isProvedBy(await q.receipt(result.job)) && result.paidMicro <= quote.most_micro);
  }
  assert.equal((await q.quote(sold("matmul"))).replicas, 1);
  await assert.rejects(q.submit(sold("nothing")), quorate.NoSuchFunction);
  await assert.rejects(q.submit(sold("matmul").replicas(3)), quorate.InexactFunction);
  assert.throws(() => sold("../search"), quorate.InvalidField);
  assert.throws(() => search.environment({}), quorate.ContradictoryOptions);
}

export async function channel({ home, program }) {
  const q = await connect({ home });
  const before = await q.account();
  await assert.rejects(q.openChannel("nobody", 1), quorate.UnknownAccount);
  await assert.rejects(q.openChannel("provider-1", 0), quorate.InvalidField);
  await assert.rejects(q.openChannel("provider-1", before.balance_micro + 1n), quorate.TooFewCredits);
  const { channel } = await q.openChannel("provider-1", 500_000);
  assert.equal((await q.account()).channels_micro, 500_000n);
  const result = await runner(q)(job(bytes(program)).privateInput("terces").trust());
  const receipt = await q.receipt(result.job);
  assert.ok(result.text() === "secret" && receipt.voucher && result.isProvedBy(receipt));
  assert.equal((await q.channels())[0].paid_micro, result.paidMicro);
  assert.equal((await q.closeChannel(channel.slice(0, 8))).stage, "ended");
  assert.equal((await q.account()).balance_micro, before.balance_micro - result.paidMicro);
  await assert.rejects(q.closeChannel("0000"), quorate.UnknownChannel);
}

export async function auction({ home, program }) {
  const q = await connect({ home });
  const result = await runner(q)(job(bytes(program)).privateInput("terces").auction());
  const { outcome, trust } = verify(await q.receipt(result.job), q);
  assert.deepEqual([result.text(), outcome], ["secret", "valid"]);
  assert.match(trust.join(), /auction/);
}

export async function dispute({ home, program, other }) {
  const q = await connect({ home });
  const first = await runner(q)(job(bytes(program)).publicInput("terces").trust().auction().demands({ no_ray: true }));
  await assert.rejects(q.dispute(other), quorate.JuryTooSmall);
  const sealed = await runner(q)(job(bytes(program)).privateInput("terces").trust().auction());
  await assert.rejects(q.dispute(sealed.job), { name: "NotDisputable", message: /cannot give its key/ });
  await assert.rejects(q.dispute(first.job, 1), quorate.UnaffordableJob);
  const jury = await q.wait(await q.dispute(first.job));
  assert.ok((await q.status(jury.job)).is_upheld);
  const receipt = await q.receipt(jury.job);
  assert.match(verify(receipt, q).line, /cannot check the receipt of a jury/);
  assert.ok(verify(receipt, q).outcome === "unauthenticated" && !jury.isProvedBy(receipt));
  const signed = decode("job", receipt.job.body);
  const body = encode({ ...signed, core: { ...signed.core, disputes: null } });
  for (const other of [{ ...receipt.job, body }, (await q.receipt(first.job)).job])
    assert.equal(verify({ ...receipt, job: other }, q).outcome, "invalid");
  return receiptFile(receipt);
}

export async function script({ home }) {
  const q = await connect({ home });
  const source =
    "import os, sys; open('b', 'w').write(open('a').read() + os.environ['B'] + input()); print('done', file=sys.stderr)\n" +
    "print(sys.maxsize, os.path.exists('no'))";
  const id = await q.submit(
    python(source, "python-small").files({ a: "1" }).environment({ B: "2" }).privateInput("3").trust(),
  );
  await assert.rejects(q.wait(id), { name: "UnsentFiles", message: /looked for "no"/ });
  await assert.rejects(q.result(id), { name: "UnsentFiles" });
  const offline = "import urllib.request\ntry: urllib.request.urlopen('http://rates.example/')\nexcept Exception: pass";
  const unreached = await q.submit(python(offline, "python-small").trust());
  await assert.rejects(q.wait(unreached, { skipMissing: true }), { message: /rates.example/ });
  assert.ok((await q.result(unreached, { allow: ["no-network"] })).ok);
  await assert.rejects(q.result(id, { allow: ["no-network"] }), { message: /looked for "no"/ });
  await runner(q)(python("import tempfile; tempfile.TemporaryFile()", "python-small").trust());
  const result = await q.wait(id, { skipMissing: true });
  assert.deepEqual([result.text(), result.files().size, result.voted], ["9223372036854775807 False\n", 1, false]);
  const small = python("print(6 * 7)", "python-small").limits({ fuel: 3e8 }).trust();
  const { escrow_micro, bond_micro } = await q.quote(small);
  for (const draft of [small, small.budget(escrow_micro - bond_micro - 1n)])
    assert.equal((await runner(q)(draft)).text(), "42\n");
  await assert.rejects(q.quote(python("time.ctime()").environment({ TZ: "Asia/Seoul" })), { field: "TZ" });
  return [text(result.files().get("b")), await q.logs(id), result.isProvedBy(await q.receipt(id))];
}

export async function contracts({ home, counter }) {
  const q = await connect({ home });
  const id = await q.deploy(bytes(counter));
  const head = await q.contract(id);
  assert.throws(() => call(head, "take"), quorate.UnknownFunction);
  assert.throws(() => call(head, "add", ["five"]), quorate.WrongArguments);
  assert.throws(() => call(head, "add", [5]).trust(), quorate.ContradictoryOptions);
  const proof = { method: "trust", replicas: 1, threshold: 0, one_in: 1 };
  const alone = call({ ...head, head: { ...head.head, deployment: { ...head.head.deployment, proof } } }, "add", [5]);
  await assert.rejects(q.prepare(alone), quorate.PolicyRefused);
  assert.deepEqual((await q.prepare(alone.trust())).job.core.proof, proof);
  const result = await q.wait(await q.submit(call(head, "add", [2n ** 60n + 1n], 100)));
  assert.deepEqual(result.call().results, [2n ** 60n + 1n]);
  assert.match(verify(await q.receipt(result.job), q).steps[12].sentence, /the call is applied/);
  assert.deepEqual(await q.contractState(id), [[bytes("6e"), bytes("0100000000000010")]]);
  await assert.rejects(async () => q.wait(await q.submit(call(head, "add", [1]))), quorate.StateConflict);
  return id;
}

/** A client of the real node. `meddle` stands between them, and gets each question with a way to ask it. */
async function meddled({ url, home, ...options }, meddle) {
  const real = overHttp({ url });
  async function send(question, signal) {
    let status;
    const data = await meddle(question, async (asked = question) => {
      const answer = await real.send(asked, signal);
      status = answer.status;
      return Buffer.concat(await answer.body.toArray());
    });
    return { status, body: [data] };
  }
  return connectOver({ address: url, send }, { identity: await readIdentity({ home }), ...options });
}

export async function lyingNode({ program, other, ...options }) {
  const paths = [];
  const otherBeacon = ({ escrow, ...draw }) => {
    const event = encode({ ...decode("escrow_opened", escrow.event), beacon: new Uint8Array(32) });
    return { ...draw, escrow: { ...escrow, event } };
  };
  const forged = (answer) => ({ ...answer, draws: answer.draws.map(otherBeacon) });
  const lies = {
    jobs: ["accepted", (accepted) => ({ ...accepted, draws: forged(accepted.draws) })],
    draws: ["draws", forged],
    result: ["outcome", (outcome) => ({ ...outcome, vote: { ...outcome.vote, tag: new Uint8Array(32) } })],
  };
  const q = await meddled(options, async ({ path }, ask) => {
    paths.push(path);
    const [noun, lie] = lies[path.split("/").at(-1)] ?? [];
    return lie ? encode(lie(decode(noun, await ask()))) : ask();
  });
  const prepared = await q.prepare(job(bytes(program)).privateInput("secret").replicas(3));
  await assert.rejects(q.send(prepared), quorate.BadSignature);
  assert.ok(!paths.includes("/v1/wraps"));
  assert.equal((await q.status(prepared.id)).state, "cancelled");
  await assert.rejects(q.wait(other), /is not what was agreed on/);
  lies.secrets = ["job_secrets", (secrets) => ({ ...secrets, body: encode(prepared.job) })];
  await assert.rejects(q.wait(other), /sent another job/);
  const identity = { ...(await readIdentity(options)), network: "0".repeat(64) };
  await assert.rejects(connect({ ...options, identity }), { name: "WrongNetwork", field: "network" });
  await assert.rejects(connect({ ...options, node: "0".repeat(64) }), { name: "WrongNetwork", field: "node" });
  await assert.rejects(connect({ ...options, url: `${options.url}/other` }), { name: "InvalidField", field: "url" });
}

export async function badLine({ program, ...options }) {
  const seen = new Set();
  const q = await meddled(options, async ({ method, path }, ask) => {
    const data = await ask();
    if (path === "/v1/genesis" || seen.has(method + path)) return data;
    seen.add(method + path);
    throw new Error("each first answer is lost");
  });
  const draft = job(bytes(program)).privateInput("ecno").trust();
  assert.equal((await q.wait(await q.submit(draft.name("bad line")))).text(), "once");
  assert.equal((await q.list({ text: "bad line" })).jobs.length, 1);
  await assert.rejects(q.door.ask("drain", {}), quorate.NoNetwork, "this verb is not repeated");
  const dying = await meddled({ ...options, retryMs: 0 }, ({ path }, ask) =>
    path === "/v1/wraps" ? Promise.reject(new Error("cut")) : ask(),
  );
  const prepared = await dying.prepare(draft);
  await assert.rejects(dying.send(prepared), quorate.NoNetwork);
  assert.equal((await q.wait(prepared.id)).text(), "once", "another client gives the keys");
  assert.equal(await q.send(prepared), prepared.id);
}

/** The service counts the requests that have a body, and it has had one. */
export async function service({ receipt, owner, ...options }) {
  const q = await connect({ home: owner });
  const record = await q.service("book");
  assert.deepEqual([record.seats.length, (await q.services())[0].service], [4, record.service]);
  await assert.rejects(q.service("nobody"), quorate.UnknownContract);
  for (const bad of [{ body: new Uint8Array(2 ** 20 + 1) }, { path: "/a b" }, { idempotencyKey: "" }])
    await assert.rejects(q.visit("book", bad), quorate.InvalidField);
  const says = async (client, request) => {
    const reply = await client.visit("book", request);
    return [reply.text(), reply.message];
  };
  assert.deepEqual(await says(q, { method: "GET" }), ["00000001", null]);
  for (const _ of "12") assert.deepEqual(await says(q, { body: "once", idempotencyKey: "k" }), ["00000002", 2n]);
  let answers = 0;
  const lossy = await meddled(options, async ({ path }, ask) => {
    const data = await ask();
    if (path === "/v1/service-visits" && !answers++) throw new Error("the first answer is lost");
    return data;
  });
  assert.deepEqual(await says(lossy, { body: "lost" }), ["00000003", 3n]);
  assert.deepEqual([(await q.visit("book", { body: "trap" })).status, (await q.visit("nobody")).status], [500, 404]);
  return verify(receipt, { network: q.network }).line;
}

export async function withoutRole({ url, home }) {
  await assert.rejects(connect({ url, identity: await readIdentity({ home }) }), /this key has not joined/);
}

export async function withToken({ url, token, other }) {
  const q = await connect({ url, token });
  await assert.rejects(q.wait(other), quorate.MissingKey);
  await assert.rejects(q.cancel(other), quorate.NotAllowed);
  await assert.rejects(connect({ url, token: token.slice(0, -1) }), quorate.NotSignedIn);
  return (await q.status(other)).state;
}

/** It kills the node, and the test starts it again. Sessions do not outlive that. */
export async function restart({ home, program, pid }) {
  const q = await connect({ home, retryMs: 120_000 });
  const id = await q.submit(job(bytes(program)).privateInput("niaga").trust());
  const changes = q.watch(id);
  let { value: last } = await changes.next();
  process.kill(pid, "SIGKILL");
  for await (last of changes);
  return [last.state, (await q.wait(id)).text()];
}

export const declared = (codes) => codes.map((code) => hex(encode(contractOf(bytes(code)))));

/** Asks until the node wants a pause. A client that may wait then gets its answer. */
export async function tooFast({ home }) {
  // Connecting uses up the rate too, so the client that cannot wait goes first.
  const [hasty, patient] = [await connect({ home, retryMs: 0 }), await connect({ home, retryMs: 120_000 })];
  const flood = async () => {
    for (let asked = 0; asked < 10_000; asked++) await hasty.list();
  };
  await assert.rejects(flood, (error) => error instanceof quorate.TooFast && error.retryAfterS > 0);
  return (await patient.list()).jobs;
}

export const verifyFiles = ({ files, network }) => files.map((file) => verify(readFileSync(file), { network }).outcome);
