package crypto

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hpke"
	"encoding/binary"

	"quorate/fault"
	"quorate/internal/must"
)

const (
	chunkBytes      = 64 << 10
	tagBytes        = 16
	wrappedKeyBytes = 1120 + KeyBytes + tagBytes
)

// SealedBytes is the size of a sealed input: one tag more for each chunk, and at least one chunk.
func SealedBytes(plainBytes int64) int64 {
	return plainBytes + tagBytes*max(1, (plainBytes+chunkBytes-1)/chunkBytes)
}

func gcm(key []byte) cipher.AEAD { return must.Get(cipher.NewGCM(must.Get(aes.NewCipher(key)))) }

// chunks yields each nonce with its chunk. Empty data is one empty chunk.
func chunks(data []byte, size int) func(func(nonce, chunk []byte) bool) {
	return func(yield func(nonce, chunk []byte) bool) {
		for number, nonce := uint64(0), make([]byte, 12); nonce[11] == 0; number++ {
			binary.BigEndian.PutUint64(nonce[3:], number)
			chunk := data[:min(size, len(data))]
			if data = data[len(chunk):]; len(data) == 0 {
				nonce[11] = 1
			}
			if !yield(nonce, chunk) {
				return
			}
		}
	}
}

// The key must never seal anything else.
func sealChunks(key, plain, associated []byte) []byte {
	sealer, sealed := gcm(key), make([]byte, 0, len(plain)+tagBytes*(len(plain)/chunkBytes+1))
	for nonce, chunk := range chunks(plain, chunkBytes) {
		sealed = sealer.Seal(sealed, nonce, chunk, associated)
	}
	return sealed
}

func openChunks(key, sealed, associated []byte) (_ []byte, err error) {
	opener, plain := gcm(key), make([]byte, 0, len(sealed))
	for nonce, chunk := range chunks(sealed, chunkBytes+tagBytes) {
		// An empty last chunk after full ones would be a second form of the same content.
		if plain, err = opener.Open(plain, nonce, chunk, associated); err != nil || len(plain) > 0 && len(chunk) == tagBytes {
			return nil, fault.BadSeal.In("ciphertext", "does not open")
		}
	}
	return plain, nil
}

func sealKey(seed []byte) hpke.PrivateKey { return must.Get(hpke.MLKEM768X25519().NewPrivateKey(seed)) }

func wrap(public, secret, info []byte) ([]byte, error) {
	key, err := hpke.MLKEM768X25519().NewPublicKey(public)
	if err != nil {
		return nil, err
	}
	return hpke.Seal(key, hpke.HKDFSHA256(), hpke.AES256GCM(), info, secret)
}

func unwrap(key hpke.PrivateKey, wrapped, info []byte) ([]byte, error) {
	secret, err := hpke.Open(key, hpke.HKDFSHA256(), hpke.AES256GCM(), info, wrapped)
	if err != nil {
		return nil, fault.BadSeal.In("wrap", "does not open with this key for this use")
	}
	return secret, nil
}

func openFrom(key hpke.PrivateKey, sealed, info []byte) ([]byte, error) {
	if len(sealed) < wrappedKeyBytes {
		return nil, fault.BadSeal.In("ciphertext", "cut short")
	}
	secret, err := unwrap(key, sealed[:wrappedKeyBytes], info)
	if err != nil {
		return nil, err
	}
	return openChunks(secret, sealed[wrappedKeyBytes:], Derive("sealed to", info))
}
