/** Seals the blocks of a data set, and makes its public digest. A key may seal only one content. */
import type * as v from "../generated/values.js";
import { type Bytes, eightBytes, joined } from "../model/bytes.js";
import { digest, keyed, valueDigest } from "./digests.js";
import { cipher } from "./sealing.js";

const [BLOCK_BYTES, CHUNK_BLOCKS] = [256 * 1024, 16];

export async function sealData(key: Bytes, whole: Bytes): Promise<Bytes[]> {
  const seal = await cipher("encrypt", key, digest("data block", eightBytes(whole.length)));
  const [blocks, chunks] = [Math.ceil(whole.length / BLOCK_BYTES), [] as Bytes[]];
  const sealed = (at: number) =>
    seal(Uint8Array.of(0, 0, 0, 0, ...eightBytes(at)), whole.subarray(at * BLOCK_BYTES, (at + 1) * BLOCK_BYTES));
  for (let first = 0; first < blocks; first += CHUNK_BLOCKS) {
    const length = Math.min(CHUNK_BLOCKS, blocks - first);
    chunks.push(joined(await Promise.all(Array.from({ length }, (_, at) => sealed(first + at)))));
  }
  return chunks;
}

/** What a node may know of a data set. */
export function chunkList({ key, files, chunks }: v.DataSet): v.ChunkList {
  const size_bytes = files.reduce((sum, file) => sum + file.size_bytes, 0);
  return { type: "chunk_list", key_commitment: keyed(key, "data key"), size_bytes, chunks };
}

/** What a job says in public about a data set. */
export function useOf(data: v.DataSet): v.DataUse {
  const listed = chunkList(data);
  return { digest: digest("data set", valueDigest(listed)), size_bytes: listed.size_bytes };
}
