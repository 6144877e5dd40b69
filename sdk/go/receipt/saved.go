package receipt

// The values of a receipt file count, and not how an editor or jq has spelled them (docs/spec/values.md).

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"reflect"
	"regexp"
	"slices"
	"unicode/utf16"
	"unicode/utf8"
)

var (
	formatFirst   = regexp.MustCompile(`^\s*\{\s*"format"\s*:\s*"([ \w]*)"`)
	exponent      = regexp.MustCompile(`\+1\d[\s,\]}]`)
	stringOrPower = regexp.MustCompile(`"(?:[^"\\]|\\.)*"?|([\s:,\[]-?[1-9])(?:\.(\d{1,10}))?[eE]\+1(\d)\b`)
)

// readableJSON is the file in UTF-8, with all digits for a round integer that was shortened to 1.5e+17.
func readableJSON(data []byte) []byte {
	data = bytes.TrimPrefix(fromUTF16(data), []byte("\ufeff"))
	if !exponent.Match(data) {
		return data
	}
	return stringOrPower.ReplaceAllFunc(data, func(found []byte) []byte {
		if found[0] == '"' {
			return found
		}
		parts := stringOrPower.FindSubmatch(found)
		zeros := 10 + int(parts[3][0]-'0') - len(parts[2])
		return slices.Concat(parts[1], parts[2], bytes.Repeat([]byte("0"), zeros))
	})
}

// fromUTF16 returns all other bytes as they are.
func fromUTF16(data []byte) []byte {
	var order binary.ByteOrder
	switch {
	case len(data) < 2 || len(data)%2 != 0:
		return data
	case data[0] == 0xfe || data[0] == 0:
		order = binary.BigEndian
	case data[0] == 0xff || data[1] == 0:
		order = binary.LittleEndian
	default:
		return data
	}
	units := make([]uint16, len(data)/2)
	for at := range units {
		units[at] = order.Uint16(data[2*at:])
	}
	if letters := utf16.Decode(units); slices.Equal(utf16.Encode(letters), units) {
		return []byte(string(letters))
	}
	return data
}

// formatIn is empty if the file names none. One that begins with its format tells it even if the rest is damaged.
func formatIn(data []byte) (format string) {
	data = readableJSON(data)
	if first := formatFirst.FindSubmatch(data); first != nil {
		return string(first[1])
	}
	var file map[string]json.RawMessage
	if json.Unmarshal(data, &file) != nil || json.Unmarshal(file["format"], &format) != nil {
		return ""
	}
	return format
}

// isSameJSON reports whether data has the values of written, and nothing else.
func isSameJSON(data, written []byte) bool {
	var plain bytes.Buffer
	if json.Compact(&plain, data) != nil || !utf8.Valid(data) {
		return false
	}
	return bytes.Equal(plain.Bytes(), written) || reflect.DeepEqual(contentOf(data), contentOf(written))
}

// content has the number of tokens too, because a map hides a repeated key.
type content struct {
	values any
	tokens int
}

func contentOf(data []byte) (found content) {
	whole, tokens := json.NewDecoder(bytes.NewReader(data)), json.NewDecoder(bytes.NewReader(data))
	whole.UseNumber()
	tokens.UseNumber()
	for err := whole.Decode(&found.values); err == nil; _, err = tokens.Token() {
		found.tokens++
	}
	return found
}
