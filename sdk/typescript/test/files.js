// Reads the published vectors. QUORATE_VECTORS names another folder of them.
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { parseExactly } from "../dist/model/json.js";

export const ROOT = join(import.meta.dirname, "../../..");
export const VECTORS = process.env.QUORATE_VECTORS ?? join(ROOT, "tests/vectors");
export const vector = (name) => parseExactly(readFileSync(join(VECTORS, name), "utf8"));
export const bytes = (text) => new Uint8Array(Buffer.from(text, "hex"));

export function edited(data, edits, encoding) {
  return edits.reduceRight((rest, [at, remove, insert, times = 1]) => {
    const added = Buffer.alloc(Buffer.byteLength(insert, encoding) * times, insert, encoding);
    return Buffer.concat([rest.subarray(0, at), added, rest.subarray(at + remove)]);
  }, data);
}

export const fileOf = ({ base, edits }, folder = "receipts") =>
  edited(readFileSync(join(VECTORS, `${folder}/${base}.json`)), edits, "utf8");
