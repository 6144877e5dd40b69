/** Sends files to the node once, for many jobs. */
import { chunkList, sealData, useOf } from "../crypto/data.js";
import { blobDigest, digest, random } from "../crypto/digests.js";
import { InvalidField } from "../generated/errors.js";
import type * as v from "../generated/values.js";
import { hex, joined } from "../model/bytes.js";
import { encode } from "../model/codec.js";
import type { Door } from "./door.js";
import { type Data, inOrder } from "./draft.js";

const labelOf = (data: v.DataSet) => digest("data label", data.key);

export async function addData(door: Door, given: Record<string, Data>): Promise<v.DataSet> {
  const [contents, key] = [inOrder(Object.entries(given)), random(32)];
  if (!contents.length) throw new InvalidField("there are none", { field: "files", fix: "give at least one" });
  const sealed = await sealData(key, joined(contents.map(({ content }) => content)));
  const files = contents.map(({ path, content }) => ({ path, size_bytes: content.length }));
  const data = { key, files, chunks: sealed.map(blobDigest) };
  // A set that is too large for a job is refused before anything is sent.
  const workspace = { name: "", environment: [], files: [], data: [data] };
  encode({ type: "run_input", workspace, arguments: [], inputs: [new Uint8Array()] });
  await door.ask("hold_data", { body: { type: "data_order", label: labelOf(data), chunks: chunkList(data) } });
  try {
    const named = hex(useOf(data).digest);
    for (const [at, body] of sealed.entries()) await door.ask("put_chunk", { digest: named, number: BigInt(at), body });
  } catch (fault) {
    await removeData(door, data).catch(() => {}); // or the node would keep its room for ever
    throw fault;
  }
  return data;
}

export const removeData = (door: Door, data: v.DataSet): Promise<void> =>
  door.ask("release_data", { label: hex(labelOf(data)) });
