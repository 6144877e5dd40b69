package attestation

import (
	"math/big"
	"regexp"
	"time"

	"quorate/fault"
	"quorate/internal/must"
)

// The package x509 takes other certificates than Python's reader does, and all verifiers must find the same. So this
// mirrors attestation/der.py.

const tagBoolean, tagInteger, tagBits, tagOctets, tagOID, tagUTCTime, tagLongTime, tagSequence = 1, 2, 3, 4, 6, 0x17, 0x18, 0x30

const many = 1 << 16

var longTime = regexp.MustCompile(`^[0-9]{14}Z$`)

type item struct {
	tag         byte
	body, whole []byte
}

func readable(holds bool) {
	must.Be(holds, fault.MalformedEvidence, "", "a certificate or a list of revocations cannot be read")
}

// read returns the one item that fills data.
func read(data []byte) item {
	found := first(data)
	readable(len(found.whole) == len(data))
	return found
}

func first(data []byte) item {
	readable(len(data) >= 2 && data[0]&0x1f != 0x1f)
	size, start := int(data[1]), 2
	if size >= 0x80 {
		start += size - 0x80
		readable((start == 3 || start == 4) && start <= len(data))
		size = numberOf(data[2:start])
		readable(size >= 0x80<<(start-3))
	}
	readable(start+size <= len(data))
	return item{data[0], data[start : start+size], data[:start+size]}
}

func numberOf(digits []byte) int { return int(new(big.Int).SetBytes(digits).Int64()) }

func (i item) content(tag byte) []byte {
	readable(i.tag == tag)
	return i.body
}

func (i item) items(least, most int) []item { return i.itemsUnder(tagSequence, least, most) }

func (i item) itemsUnder(tag byte, least, most int) (found []item) {
	for rest := i.content(tag); len(rest) > 0; rest = rest[len(found[len(found)-1].whole):] {
		found = append(found, first(rest))
	}
	readable(least <= len(found) && len(found) <= most)
	return found
}

func (i item) number() int {
	body := i.content(tagInteger)
	readable(1 <= len(body) && len(body) <= 4 && body[0] < 0x80)
	return numberOf(body)
}

func (i item) timeMs() int64 {
	text := string(i.body)
	switch {
	case i.tag != tagUTCTime:
		readable(i.tag == tagLongTime)
	case text < "50":
		text = "20" + text
	default:
		text = "19" + text
	}
	when, err := time.Parse("20060102150405Z", text)
	readable(longTime.MatchString(text) && err == nil && when.Year() > 0)
	return when.UnixMilli()
}
