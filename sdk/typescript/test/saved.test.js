import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { verify } from "quorate";
import { readableJson } from "../dist/receipt/saved.js";
import { ROOT } from "./files.js";

const reversed = (_, item) =>
  item?.constructor === Object ? Object.fromEntries(Object.entries(item).reverse()) : item;

for (const name of ["receipts/plain", "service_receipts/odd_letters"]) {
  test(`saved again: ${name}`, () => {
    const file = readFileSync(`${ROOT}/tests/vectors/${name}.json`, "utf8");
    const text = JSON.stringify(JSON.parse(file, reversed), null, "\t").replaceAll("/", "\\/");
    const marked = `\ufeff${text}`;
    const wide = [text, marked].flatMap((one) => [Buffer.from(one, "utf16le"), Buffer.from(one, "utf16le").swap16()]);
    const { line } = verify(file);
    assert.match(line, /^consistent/);
    for (const form of [text, marked, Buffer.from(marked), ...wide]) assert.equal(verify(form).line, line);
    assert.equal(verify(`{"\\u0066ormat":"",${text.slice(1)}`).outcome, "invalid");
  });
}

test("a round integer gets its digits back", () => {
  const digits = '[10000000000000000,150000000000000000,"\\" 1e+16,",1.0]';
  assert.equal(readableJson('[1e+16,1.5e+17,"\\" 1e+16,",1.0]'), digits);
});
