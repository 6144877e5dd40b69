/** ECDSA over P-256 and P-384, and AMD's RSA-PSS. A key is the DER of a SubjectPublicKeyInfo. */
import { pow } from "@noble/curves/abstract/modular.js";
import { p256, p384 } from "@noble/curves/nist.js";
import { bytesToNumberBE, numberToBytesBE } from "@noble/curves/utils.js";
import { sha384 } from "@noble/hashes/sha2.js";
import { type Bytes, hex, joined, same } from "../model/bytes.js";

const CURVES = {
  256: { curve: p256, head: "3059301306072a8648ce3d020106082a8648ce3d03010703420004" },
  384: { curve: p384, head: "3076301006072a8648ce3d020106052b8104002203620004" },
};
const RSA_KEY =
  /^30820222300d06092a864886f70d01010105000382020f003082020a0282020100([89a-f].{1022}[13579bdf])0203010001$/;
const [RSA_BYTES, HASH_BYTES] = [512, 48];

export function ecdsaFits(key: Bytes, signature: Bytes, signed: Bytes, bits: 256 | 384, format: "der" | "compact") {
  const [{ curve, head }, size] = [CURVES[bits], bits / 4];
  if (hex(key.subarray(0, -size)) !== head) return false;
  try {
    return curve.verify(signature, signed, key.subarray(-size - 1), { lowS: false, format });
  } catch {
    return false;
  }
}

/** RFC 8017, 8.1.2, with SHA-384 and a salt of 48 bytes. WebCrypto has it, but `verify` must not wait. */
export function pssFits(key: Bytes, signature: Bytes, signed: Bytes): boolean {
  const modulus = BigInt(`0x${RSA_KEY.exec(hex(key))?.[1] ?? 0}`);
  if (signature.length !== RSA_BYTES || bytesToNumberBE(signature) >= modulus) return false;
  const encoded = numberToBytesBE(pow(bytesToNumberBE(signature), 65537n, modulus), RSA_BYTES);
  const hash = encoded.subarray(-HASH_BYTES - 1, -1);
  const mask = joined(Array.from({ length: 10 }, (_, at) => sha384(joined([hash, Uint8Array.of(0, 0, 0, at)]))));
  const block = encoded.subarray(0, -HASH_BYTES - 1).map((byte, at) => (byte ^ mask[at]) & (at ? 0xff : 0x7f));
  return (
    encoded[0] < 0x80 &&
    encoded.at(-1) === 0xbc &&
    /^(00)+01$/.test(hex(block.subarray(0, -HASH_BYTES))) &&
    same<Bytes>(hash, sha384(joined([new Uint8Array(8), sha384(signed), block.subarray(-HASH_BYTES)])))
  );
}
