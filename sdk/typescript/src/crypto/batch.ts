/** Signed statements: each is a salted leaf of a Merkle tree, whose root a stamp signs (protocol R8). */
import { BadSignature } from "../generated/errors.js";
import type { KeyBundle, Nouns, Signed, Stamp } from "../generated/values.js";
import { type Bytes, eightBytes, hex, same, utf8 } from "../model/bytes.js";
import { type Noun, type Value, decode, encode } from "../model/codec.js";
import { digest, random, valueDigest } from "./digests.js";
import { type Identity, checkSignature } from "./signing.js";

const leafOf = (salt: Bytes, noun: string, body: Bytes) => digest("leaf", salt, utf8(noun), digest(noun, body));
const stamped = (network: Bytes, size: number, root: Bytes) => ({
  domain: "stamp",
  network,
  digest: digest("stamp", eightBytes(size), root),
});

export const byDigest = <T extends Value>(values: readonly T[]): Map<string, T> =>
  new Map(values.map((value) => [hex(valueDigest(value)), value]));

/** The signed value. This checks no signature. */
export function bodyOf<N extends Noun>(signed: Signed, noun: N): Nouns[N] {
  if (signed.noun !== noun) throw new BadSignature(`noun ${signed.noun.slice(0, 32)} stands where ${noun} belongs`);
  return decode(noun, signed.body);
}

export function signAlone(identity: Identity, network: Bytes, value: Value): { signed: Signed; stamp: Stamp } {
  const [body, salt, signer] = [encode(value), random(16), identity.id];
  const root = leafOf(salt, value.type, body);
  const signature = identity.sign(stamped(network, 1, root));
  const stamp: Stamp = { type: "stamp", network, signer, suite: identity.bundle.suite, size: 1, root, signature };
  return {
    stamp,
    signed: { type: "signed", noun: value.type, body, signer, stamp: valueDigest(stamp), index: 0n, salt, path: [] },
  };
}

/** A path in a tree of the shape of RFC 6962. */
export function checkPath(
  leaf: Bytes,
  place: Pick<Signed, "index" | "path">,
  tree: { root: Bytes; size: number | bigint },
): void {
  if (place.index >= tree.size) throw new BadSignature(`leaf ${place.index} of ${tree.size}`, { field: "index" });
  let [node, used] = [leaf, 0];
  for (let index = place.index, last = BigInt(tree.size) - 1n; last; index >>= 1n, last >>= 1n) {
    if ((index ^ 1n) > last) continue;
    const sibling = place.path[used++];
    if (!sibling) throw new BadSignature("too short", { field: "path" });
    node = index & 1n ? digest("merkle node", sibling, node) : digest("merkle node", node, sibling);
  }
  if (used !== place.path.length || !same(node, tree.root))
    throw new BadSignature("it leads to another root", { field: "path" });
}

/** The keys and stamps that came with some evidence, by their digests. */
export class Verifier {
  readonly keys: Map<string, KeyBundle>;
  readonly stamps: Map<string, Stamp>;

  constructor(
    readonly network: Bytes,
    bundles: readonly KeyBundle[],
    stamps: readonly Stamp[],
  ) {
    this.keys = byDigest(bundles);
    this.stamps = byDigest(stamps);
  }

  /** Returns the keys of the signer. */
  check(signed: Signed): KeyBundle {
    const [stamp, bundle] = [this.stamps.get(hex(signed.stamp)), this.keys.get(hex(signed.signer))];
    if (!stamp || !bundle) throw new BadSignature("its stamp or its key is missing", { field: "stamp" });
    if (!same([stamp.signer, stamp.network, stamp.suite], [signed.signer, this.network, bundle.suite])) {
      throw new BadSignature("of another signer, network or suite", { field: "stamp" });
    }
    checkSignature(bundle, { ...stamped(this.network, stamp.size, stamp.root), signer: stamp.signer }, stamp.signature);
    checkPath(leafOf(signed.salt, signed.noun, signed.body), signed, stamp);
    return bundle;
  }
}
