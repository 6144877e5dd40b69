/** Makes sure that a door belongs to the expected network and node, before anything is signed for it. */
import { valueDigest } from "../crypto/digests.js";
import { InvalidField, WrongNetwork } from "../generated/errors.js";
import { type Bytes, hex, idOf, same } from "../model/bytes.js";
import { requireSpoken } from "../model/protocols.js";
import { Client } from "./client.js";
import { Door } from "./door.js";
import { type IdentityFiles, Keyring } from "./keyring.js";
import type { Transport } from "./transport.js";

export interface Options {
  /** The address of a door, such as `http://127.0.0.1:7070`. */
  readonly url?: string;
  /** Signs in, signs jobs and opens results. To sign in, the key must have joined a tenant. */
  readonly identity?: IdentityFiles;
  /** From `quorate token new`. It is used in the place of signing in. */
  readonly token?: string;
  /** The id of the node. With it, the door cannot use your sign-in at another node. */
  readonly node?: string;
  /** How long to try again while the node is gone or asks for a pause. The default is 30,000. */
  readonly retryMs?: number;
}

function requirePinned(field: string, found: Bytes, pinned?: Bytes): void {
  if (pinned && !same(found, pinned))
    throw new WrongNetwork(`the door is of ${field} ${hex(found)}`, {
      field,
      limit: hex(pinned),
      fix: "check the address",
    });
}

export async function connectOver(transport: Transport, options: Options, isOwner = false): Promise<Client> {
  const { url: _, identity, token, node, retryMs = 30_000, ...others } = options;
  for (const field in others) throw new InvalidField("no such option", { field, fix: "leave it out" });
  if (token !== undefined && !/^[\w-]+$/.test(token))
    throw new InvalidField("not a token", { field: "token", fix: "quorate token new" });
  const keyring = identity && new Keyring(identity);
  const network = identity && idOf(identity.network, "identity.network");
  let nodeId = node === undefined ? undefined : idOf(node, "node");
  const signIn = async (): Promise<string> => {
    // With the address in it, a server there cannot pass the answer on to the node.
    const sign_in = { ...(await door.ask("challenge", {})), door: transport.address };
    requirePinned("network", sign_in.network, network);
    requirePinned("node", sign_in.node, nodeId);
    nodeId = sign_in.node;
    const signature = keyring!.identity.sign({
      domain: "sign_in",
      network: sign_in.network,
      digest: valueDigest(sign_in),
    });
    return (
      await door.ask("sign_in", {
        body: { type: "sign_in_order", sign_in, bundle: keyring!.identity.bundle, signature },
      })
    ).token;
  };
  const door = new Door(transport, token ?? (keyring && !isOwner ? signIn : ""), retryMs);
  const genesis = await door.ask("genesis", {});
  requirePinned("network", valueDigest(genesis), network);
  requireSpoken(genesis.version);
  const found = idOf((await door.ask("network", {})).node, "node");
  requirePinned("node", found, nodeId);
  return new Client(door, genesis, found, keyring);
}
