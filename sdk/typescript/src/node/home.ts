/** The files of a person under QUORATE_HOME (docs/spec/keys.md). They are only read here. */
import { existsSync } from "node:fs";
import { constants, open, readdir } from "node:fs/promises";
import { homedir } from "node:os";
import { join, resolve } from "node:path";
import type { IdentityFiles } from "../client/keyring.js";
import { digest } from "../crypto/digests.js";
import { QuorateError } from "../error.js";
import { InvalidField, MissingKey, NoNetwork, UnreadableFile } from "../generated/errors.js";
import { type Bytes, MIB, hex, textOf } from "../model/bytes.js";
import type { Address } from "./http.js";

export interface Place {
  /** The default is QUORATE_HOME. */
  readonly home?: string;
  /** A pseudonym from `quorate key new`. The default is QUORATE_AS. */
  readonly as?: string;
}

export function homeOf({ home }: Place): string {
  const data = process.env.XDG_DATA_HOME || join(homedir(), ".local", "share");
  const path = home || process.env.QUORATE_HOME || join(data, "quorate");
  // No shell expands the ~ of a unit file or a Dockerfile.
  return resolve(`${path}/`.startsWith("~/") && !existsSync(path) ? homedir() + path.slice(1) : path);
}

function folderOf(place: Place): string {
  const name = place.as ?? process.env.QUORATE_AS;
  if (name && !/^\w[\w.-]*$/.test(name))
    throw new InvalidField("not the name of a pseudonym", { field: "as", fix: "quorate key new NAME" });
  return join(homeOf(place), "client", ...(name ? ["as", name] : []));
}

/** Null if there is no such file. */
async function read(path: string, isSecret: boolean): Promise<Bytes | null> {
  let file;
  try {
    file = await open(path, constants.O_RDONLY | constants.O_NONBLOCK | (isSecret ? constants.O_NOFOLLOW : 0));
    const facts = await file.stat();
    if (!facts.isFile() || facts.size > 4 * MIB) throw new UnreadableFile(`${path} is no plain file of at most 4 MiB`);
    if (isSecret && facts.mode & 0o077 && process.platform !== "win32")
      throw new UnreadableFile(`others can read ${path}`, { field: "key", fix: `chmod 600 ${path}` });
    return new Uint8Array(await file.readFile());
  } catch (fault) {
    if (fault instanceof QuorateError) throw fault;
    if ((fault as NodeJS.ErrnoException).code === "ENOENT") return null;
    throw new UnreadableFile((fault as Error).message, { field: "QUORATE_HOME", fix: "make it a plain file of yours" });
  } finally {
    await file?.close();
  }
}

export async function readIdentity(place: Place = {}): Promise<IdentityFiles> {
  const [genesis, folder] = [await read(join(homeOf(place), "network.cbor"), false), folderOf(place)];
  if (!genesis)
    throw new NoNetwork(`no network under ${homeOf(place)}`, {
      field: "QUORATE_HOME",
      fix: "quorate localnet up, or quorate tenant join",
    });
  const secret = async (name: string) => {
    const data = await read(join(folder, name), true);
    if (!data)
      throw new MissingKey(`${join(folder, name)} does not exist`, { field: "key", fix: "put it back from a copy" });
    return data;
  };
  const key = await secret("identity.key");
  const number = (name: string) => Number(/\d+/.exec(name) ?? 1);
  const vaults = (await readdir(folder))
    .filter((name) => /^vault(-\d+)?\.key$/.test(name))
    .sort((one, other) => number(one) - number(other));
  return { key, vaults: await Promise.all(vaults.map(secret)), network: hex(digest("genesis", genesis)) };
}

/** The door of the tenant that the person has joined, if any. */
export async function readAddress(place: Place): Promise<Address | null> {
  const path = join(folderOf(place), "door.json");
  const data = await read(path, false);
  try {
    const address = data && JSON.parse(textOf(data));
    if (data && (typeof address.url !== "string" || typeof address.node !== "string")) throw new TypeError();
    return address;
  } catch {
    throw new UnreadableFile(`${path} is damaged`, { field: "door", fix: "delete it, and join the tenant again" });
  }
}
