// Package vectors reads the files of the repository that the tests need.
package vectors

import (
	"cmp"
	"encoding/hex"
	"encoding/json"
	"os"
	"path/filepath"
	"runtime"

	"quorate/internal/must"
)

// Hex is bytes that JSON has in hexadecimal.
type Hex []byte

func (h *Hex) UnmarshalText(text []byte) (err error) {
	*h, err = hex.DecodeString(string(text))
	return err
}

// Path finds a file by its name in the repository.
func Path(name string) string {
	_, here, _, _ := runtime.Caller(0)
	return filepath.Join(filepath.Dir(here), "../../../..", name)
}

func File(name string) []byte { return must.Get(os.ReadFile(Path(name))) }

// Vector reads a file of tests/vectors, or of the folder that QUORATE_VECTORS names.
func Vector(name string) []byte {
	return must.Get(os.ReadFile(filepath.Join(cmp.Or(os.Getenv("QUORATE_VECTORS"), Path("tests/vectors")), name)))
}

// Read reads a JSON file of tests/vectors.
func Read[T any](name string) (read T) {
	must.OK(json.Unmarshal(Vector(name), &read))
	return read
}

// Edited applies edits of the form [at, remove, ...]. insert makes the new bytes from the rest of an edit.
func Edited(base []byte, edits [][]any, insert func([]any) []byte) (out []byte) {
	done := 0
	for _, edit := range edits {
		at := int(edit[0].(float64))
		out, done = append(append(out, base[done:at]...), insert(edit[2:])...), at+int(edit[1].(float64))
	}
	return append(out, base[done:]...)
}
