import assert from "node:assert/strict";
import { readFileSync, readdirSync } from "node:fs";
import { test } from "node:test";
import { OtherVersion, decode, encode, readServiceReceipt, serviceReceiptFile, verify } from "quorate";
import { Identity } from "../dist/crypto/signing.js";
import { ROOT, bytes, edited } from "./files.js";

const frozen = (name) => readFileSync(`${ROOT}/tests/releases/0.2.0/${name}.json`);

test("every good receipt of release 0.2.0 keeps its verdict", () => {
  for (const folder of ["receipts", "service_receipts"]) {
    for (const each of JSON.parse(frozen(`${folder}/cases`)).filter(({ outcome }) => outcome !== "invalid")) {
      const { outcome, line } = verify(edited(frozen(`${folder}/${each.base}`), each.edits, "utf8"), each);
      assert.equal(outcome, each.outcome, `${each.name}: ${line}`);
    }
  }
  const outcomes = { script_at_auction: "valid", jury: "unauthenticated", stark: "unauthenticated" };
  for (const [name, outcome] of Object.entries(outcomes)) {
    const file = frozen(`verified/${name}`);
    assert.equal(verify(file, { network: JSON.parse(file).network }).outcome, outcome, name);
  }
});

test("a receipt of release 0.1.0 is left to the command", () => {
  const folder = `${ROOT}/tests/releases/0.1.0/receipts`;
  const file = readFileSync(`${folder}/${readdirSync(folder).find((name) => name.endsWith(".json"))}`);
  assert.throws(() => verify(file), { name: "OtherVersion", fix: "use quorate verify" });
});

test("a newer receipt of a service is not judged", () => {
  const file = frozen("service_receipts/plain").toString();
  const newer = readServiceReceipt(file);
  const [signed] = newer.seats.proven.checkpoints;
  signed.body = encode({ ...decode("checkpoint", signed.body), protocol: 999 });
  for (const given of [newer, serviceReceiptFile(newer), file.replace("receipt 1", "receipt 2")])
    assert.throws(() => verify(given), OtherVersion);
});

test("a program that knows no later field writes the bytes that it always wrote", () => {
  const [{ body }] = readServiceReceipt(frozen("service_receipts/plain")).seats.proven.checkpoints;
  const { protocol, ...earlier } = decode("checkpoint", body);
  assert.deepEqual([protocol, encode(earlier)], [9, body]);
});

test("a key that was carried over from release 0.1.0 keeps its id", () => {
  const file =
    "a861760164747970656b7365637265745f6b65797365636865636b58209be62f6b838f6becf0949c4f04570d7a5c17e8a674baa81f30993ec64cb34e3d6573756974656765643235353139666d6c5f6473614067656432353531395820000000000000000000000000000000000000000000000000000000000000000068646174656c657373f56a637265617465645f6d7300";
  assert.deepEqual(
    new Identity(bytes(file)).id,
    bytes("156ba49da1c13b138c854dbdc68bfb9cee22bd3769803fd0856c80eb6e48814a"),
  );
});
