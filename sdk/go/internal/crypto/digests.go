// Package crypto mirrors src/quorate/crypto. Functions without an error result end the chain of the package must.
package crypto

import (
	"crypto/rand"
	"encoding/binary"

	"lukechampine.com/blake3"

	"quorate/fault"
	"quorate/internal/must"
	"quorate/values"
)

const (
	KeyBytes = 32
	prefix   = "quorate v1 "
)

// Random returns a new key or nonce.
func Random() []byte {
	drawn := make([]byte, KeyBytes)
	rand.Read(drawn)
	return drawn
}

// Number is the form of an integer inside a digest.
func Number(number int64) []byte { return binary.BigEndian.AppendUint64(nil, uint64(number)) }

func framed(parts ...[]byte) (out []byte) {
	for _, part := range parts {
		out = append(binary.BigEndian.AppendUint64(out, uint64(len(part))), part...)
	}
	return out
}

// XOF gives size bytes for the parts under a domain.
func XOF(domain string, size int, parts ...[]byte) []byte {
	out := make([]byte, size)
	blake3.DeriveKey(out, prefix+domain, framed(parts...))
	return out
}

// Derive is Digest for a result that serves as a key.
func Derive(domain string, parts ...[]byte) []byte { return XOF(domain, KeyBytes, parts...) }

func Digest(domain string, parts ...[]byte) values.Digest {
	return values.Digest(Derive(domain, parts...))
}

func ValueDigest[V values.Value](value V) values.Digest {
	data := values.Encode(value)
	// The digest of a bundle is its id. Release 0.1.0 wrote a bundle without its last two entries, of 22 bytes.
	if bundle, is := any(value).(values.KeyBundle); is && bundle.Dateless && bundle.CreatedMs == 0 {
		data = append([]byte{0xa5}, data[1:len(data)-22]...)
	}
	return Digest(value.ValueNoun(), data)
}

func BlobDigest(data []byte) values.Digest { return blake3.Sum256(data) }

func Keyed(key []byte, domain string, parts ...[]byte) []byte {
	hasher := blake3.New(KeyBytes, key)
	hasher.Write(framed(append([][]byte{[]byte(domain)}, parts...)...))
	return hasher.Sum(nil)
}

// CheckPath checks that a Merkle tree of this size and root has the leaf at index.
func CheckPath(root, node values.Digest, index, size int64, path []values.Digest) {
	must.Be(index < size, fault.BadSignature, "index", "leaf %d of %d", index, size)
	for last := size - 1; last > 0; index, last = index>>1, last>>1 {
		if index^1 > last {
			continue
		}
		must.Be(len(path) > 0, fault.BadSignature, "path", "too short")
		left, right := node, path[0]
		if index&1 == 1 {
			left, right = right, left
		}
		node, path = Digest("merkle node", left[:], right[:]), path[1:]
	}
	must.Be(len(path) == 0 && node == root, fault.BadSignature, "path", "the path leads to another root")
}
