package crypto

import (
	"slices"

	"quorate/values"
)

const blockBytes, chunkBlocks = 256 << 10, 16

// SealData cuts the bytes of a data set into sealed chunks. A key may seal only one content.
func SealData(key, whole []byte) (sealed [][]byte) {
	cipher, associated, block := gcm(key), Digest("data block", Number(int64(len(whole)))), int64(0)
	for chunk := range slices.Chunk(whole, chunkBlocks*blockBytes) {
		var out []byte
		for plain := range slices.Chunk(chunk, blockBytes) {
			out = cipher.Seal(out, append(make([]byte, 4), Number(block)...), plain, associated[:])
			block++
		}
		sealed = append(sealed, out)
	}
	return sealed
}

// ChunkList is what a node may know of a data set.
func ChunkList(data values.DataSet) values.ChunkList {
	list := values.ChunkList{KeyCommitment: values.Digest(Keyed(data.Key[:], "data key")), Chunks: data.Chunks}
	for _, file := range data.Files {
		list.SizeBytes += file.SizeBytes
	}
	return list
}

// UseOf is what a job says in public about a data set.
func UseOf(data values.DataSet) values.DataUse {
	list := ChunkList(data)
	address := ValueDigest(list)
	return values.DataUse{Digest: Digest("data set", address[:]), SizeBytes: list.SizeBytes}
}
