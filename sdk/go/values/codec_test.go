package values_test

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"errors"
	"testing"

	"quorate/fault"
	"quorate/internal/crypto"
	"quorate/internal/must"
	"quorate/internal/vectors"
	"quorate/values"
)

type vectorFile struct {
	RefusedOf string `json:"refused_of"`
	Valid     []struct {
		Name, Digest string
		Bytes        vectors.Hex
		Value        json.RawMessage
	}
	Refused []struct {
		Fault string
		Edits [][]any
	}
}

func repeated(rest []any) []byte {
	return bytes.Repeat(must.Get(hex.DecodeString(rest[0].(string))), int(rest[1].(float64)))
}

func TestAllVectorsOfValues(t *testing.T) {
	good, bad := 0, 0
	for noun, empty := range values.Nouns {
		file, bases := vectors.Read[vectorFile]("values/"+noun+".json"), map[string][]byte{}
		for _, vector := range file.Valid {
			read, shown, again := empty(), empty(), empty()
			err := errors.Join(values.DecodeInto(vector.Bytes, read), values.DoorJSON.Unmarshal(vector.Value, shown),
				values.DoorJSON.Unmarshal(values.DoorJSON.Marshal(read), again))
			if err != nil || !bytes.Equal(values.Encode(read), vector.Bytes) || !values.Equal(read, shown) ||
				!values.Equal(read, again) || crypto.ValueDigest(read).String() != vector.Digest {
				t.Errorf("%s, %s: %v", noun, vector.Name, err)
			}
			bases[vector.Name] = vector.Bytes
		}
		for _, vector := range file.Refused {
			err := values.DecodeInto(vectors.Edited(bases[file.RefusedOf], vector.Edits, repeated), empty())
			if !errors.Is(err, fault.MalformedBytes) {
				t.Errorf("%s, %s: %v", noun, vector.Fault, err)
			}
		}
		good, bad = good+len(file.Valid), bad+len(file.Refused)
	}
	if t.Logf("%d good, %d bad", good, bad); good < 156 || bad < 9354 {
		t.Error("vectors are missing")
	}
}

func FuzzAValueHasOneForm(f *testing.F) {
	for _, vector := range vectors.Read[vectorFile]("values/job.json").Valid {
		f.Add([]byte(vector.Bytes))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		job, err := values.Decode[values.Job](data)
		if !errors.Is(err, fault.MalformedBytes) && !bytes.Equal(values.Encode(job), data) {
			t.Fatal(err)
		}
	})
}
