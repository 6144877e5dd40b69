/** Certificates and lists of revocations, and the way from a certificate up to a pinned root. */
import { sha256 } from "@noble/hashes/sha2.js";
import { ForeignChain, MissingCollateral, RevokedEvidence, StaleEvidence } from "../generated/errors.js";
import { type Bytes, among, hex, same } from "../model/bytes.js";
import { BITS, BOOLEAN, INTEGER, Item, OCTETS, OID, SEQUENCE, readable } from "./der.js";
import { ecdsaFits, pssFits } from "./signatures.js";

/** The names of trusted roots, by the SHA-256 of their keys in hex. */
export type Roots = Readonly<Record<string, string>>;
const ECDSA_BITS: Record<string, 256 | 384> = { "2a8648ce3d040302": 256, "2a8648ce3d040303": 384 };
const [RSA_PSS, CONSTRAINTS, KEY_USAGE] = ["2a864886f70d01010a", "551d13", "551d0f"];

interface Issued {
  readonly signed: Bytes;
  readonly algorithm: string;
  readonly signature: Bytes;
  readonly issuer: Bytes;
  readonly beginsMs: number;
  readonly endsMs: number;
}

export interface Certificate extends Issued {
  readonly serial: Bytes;
  readonly subject: Bytes;
  readonly key: Bytes;
  /** By the content of their identifiers, in hex. */
  readonly extensions: ReadonlyMap<string, Bytes>;
  readonly isAuthority: boolean;
}

export const holdsAt = ({ beginsMs, endsMs }: Issued, nowMs: bigint): boolean => beginsMs <= nowMs && nowMs <= endsMs;
export const fingerprint = ({ key }: Certificate): string => hex(sha256(key));

function isFrom({ signed, algorithm, signature, issuer }: Issued, { subject, key }: Certificate): boolean {
  if (!same(issuer, subject)) return false;
  if (algorithm === RSA_PSS) return pssFits(key, signature, signed);
  return algorithm in ECDSA_BITS && ecdsaFits(key, signature, signed, ECDSA_BITS[algorithm], "der");
}

function issuedOf([body, algorithm, signature]: Item[], inner: Item, issuer: Item, [begins, ends]: Item[]): Issued {
  readable(signature.content(BITS)[0] === 0 && same(inner.whole, algorithm.whole));
  return {
    signed: body.whole,
    algorithm: hex(algorithm.items(1, 2)[0].content(OID)),
    signature: signature.body.subarray(1),
    issuer: issuer.whole,
    beginsMs: begins.timeMs(),
    endsMs: ends.timeMs(),
  };
}

function certificateOf(data: Bytes): Certificate {
  const envelope = Item.of(data).items(3, 3);
  const [version, serial, inner, issuer, validity, subject, key, listed] = envelope[0].items(7, 8);
  readable(hex(version.whole) === "a003020102");
  const extensions = new Map<string, Bytes>();
  for (const extension of listed?.items(1, 1, 0xa3)[0].items() ?? []) {
    const parts = extension.items(2, 3);
    const [name, isCritical] = [hex(parts[0].content(OID)), parts[2] && hex(parts[1].content(BOOLEAN)) !== "00"];
    readable(!extensions.has(name) && (!isCritical || [CONSTRAINTS, KEY_USAGE].includes(name)));
    extensions.set(name, parts.at(-1)!.content(OCTETS));
  }
  const [first] = extensions.has(CONSTRAINTS) ? Item.of(extensions.get(CONSTRAINTS)!).items() : [];
  return {
    ...issuedOf(envelope, inner, issuer, validity.items(2, 2)),
    serial: serial.content(INTEGER),
    subject: subject.whole,
    key: key.whole,
    extensions,
    isAuthority: !!first && hex(first.whole) === "0101ff",
  };
}

/** The chip's certificate, its signer's, and that of a trusted root. Dates are not checked yet. */
export function chainOf(certificates: readonly Bytes[], roots: Roots): Certificate[] {
  const pool = certificates.filter((data, at) => !among(certificates.slice(0, at), data)).map(certificateOf);
  const links = pool.filter(({ isAuthority }) => !isAuthority);
  if (links.length !== 1) throw new MissingCollateral("there is not exactly one certificate of a chip");
  while (links.length < 3) {
    const issuer = pool.find((one) => one.isAuthority && isFrom(links.at(-1)!, one));
    if (!issuer) throw new ForeignChain("a certificate is not signed by the issuer that it names");
    links.push(issuer);
  }
  const [, signer, root] = links;
  if (!roots[fingerprint(root)] || !isFrom(root, root) || same(signer.key, root.key))
    throw new ForeignChain("the certificates do not lead to a trusted root");
  return links;
}

export function checkRevocations(data: Bytes, issuer: Certificate, issued: Certificate, nowMs: bigint): void {
  const envelope = Item.of(data).items(3, 3);
  const [, inner, name, begins, ends, entries] = envelope[0].items(5, 7);
  const listing = issuedOf(envelope, inner, name, [begins, ends]);
  if (!isFrom(listing, issuer)) throw new ForeignChain("a list of revocations is not signed by the root");
  const serials = entries?.tag === SEQUENCE ? entries.items().map((one) => one.items(2, 3)[0].content(INTEGER)) : [];
  if (among(serials, issued.serial)) throw new RevokedEvidence("the vendor has revoked a certificate of this evidence");
  if (!holdsAt(listing, nowMs)) throw new StaleEvidence("a list of revocations does not hold at that time");
}
