// Package values has the values and views of Quorate, and their forms in CBOR and JSON (docs/spec/values.md).
package values

import (
	"bytes"
	"cmp"
	_ "embed"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"

	"quorate/fault"
	"quorate/internal/must"
)

//go:embed description.json
var descriptionJSON []byte

//go:embed words.json
var wordsJSON []byte

type form struct {
	Form, Type string
	Least      int64 `json:",string"`
	Most       int64 `json:",string"`
	LengthMin  int   `json:"length_min"`
	LengthMax  *int  `json:"length_max"`
	Words      []string
	Of         *form
	Items      []*form
	// A later field has the protocol that brought it, and a default.
	Since   int64
	Default json.RawMessage
}

type mapForm struct {
	Noun    string
	SizeMax int `json:"size_max"`
	Fields  map[string]*form
}

// Verb is the place of a verb in HTTP.
type Verb struct{ Method, Path string }

type description struct {
	Version  uint64
	ItemsMax int `json:"items_max"`
	Types    map[string]*mapForm
	Verbs    map[string]Verb
}

// Tier is a privacy tier, with the sentences that a receipt has about it.
type Tier struct {
	Name, Level, Enclave, Asked, Dispute, Split string
	WhoSees                                     string `json:"who_sees"`
	WrapsKeys                                   bool   `json:"wraps_keys"`
	Privacy, Caveats                            []string
	Results                                     int64
}

// ProgramKind is a kind of program, with the sentences that a receipt has about it.
type ProgramKind struct {
	Word              string
	Profiles, Caveats []string
	AnyEngine         bool   `json:"any_engine"`
	RunsInEnclave     bool   `json:"runs_in_enclave"`
	OtherEngines      string `json:"other_engines"`
}

// Fixed has the words and numbers that all implementations share.
type Fixed struct {
	ProtocolOldest  int64 `json:"protocol_oldest"`
	ProtocolVersion int64 `json:"protocol_version"`
	// Carried are the frozen sentences that a check compares. Sentences are only shown.
	Carried, Sentences map[string]string
	Runtimes           map[string]string
	Roots              struct{ Amd, Simulated map[string]string }
	Votable            []string
	Tiers              []Tier
	Kinds              []ProgramKind
	// ContractLimits has the most size, memory, state and cycles of each tier. 0 is no limit.
	ContractLimits map[string][4]int64 `json:"contract_limits"`
	PlanCost       map[string]int64    `json:"plan_cost"`
	CallNeeds      map[string]string   `json:"call_needs"`
}

func lazily[T any](data []byte) func() *T {
	return sync.OnceValue(func() (read *T) {
		must.OK(json.Unmarshal(data, &read))
		return read
	})
}

var described = lazily[description](descriptionJSON)

// Words returns the fixed words and numbers. Do not change them.
var Words = lazily[Fixed](wordsJSON)

// Spoken returns a fault.OtherVersion unless this SDK speaks the protocol.
func Spoken(protocol int64) error {
	oldest, newest := Words().ProtocolOldest, Words().ProtocolVersion
	if oldest <= protocol && protocol <= newest {
		return nil
	}
	const said = "this network speaks version %d, this SDK versions %d to %d"
	fix := fmt.Sprintf("install an SDK that speaks version %d", protocol)
	return fault.OtherVersion.In("version", said, protocol, oldest, newest).WithFix(fix)
}

// Carried returns a frozen sentence. places are pairs of a name and what stands for it.
func Carried(name string, places ...any) string {
	text, known := Words().Carried[name]
	must.Hold(known, "a bug: no sentence %s", name)
	var pairs []string
	for pair := range slices.Chunk(places, 2) {
		pairs = append(pairs, fmt.Sprintf("{%s}", pair[0]), fmt.Sprint(pair[1]))
	}
	return strings.NewReplacer(pairs...).Replace(text)
}

// VerbNamed finds a verb of the door.
func VerbNamed(name string) (Verb, bool) {
	verb, found := described().Verbs[name]
	return verb, found
}

// An entry without a form is the noun of its map.
type entry struct {
	name  string
	index int
	form  *form
}

type layout struct {
	*mapForm
	entries []entry
}

var layouts sync.Map

// layoutOf has the entries of a struct in the order of their encoded keys.
func layoutOf(kind reflect.Type) *layout {
	if known, found := layouts.Load(kind); found {
		return known.(*layout)
	}
	made := &layout{mapForm: typeOf(kind)}
	for index := range kind.NumField() {
		name := kind.Field(index).Tag.Get("json")
		made.entries = append(made.entries, entry{name, index, made.Fields[name]})
	}
	if made.Noun != "" {
		made.entries = append(made.entries, entry{name: "type"})
	}
	slices.SortFunc(made.entries, func(a, b entry) int {
		return cmp.Or(len(a.name)-len(b.name), cmp.Compare(a.name, b.name))
	})
	layouts.Store(kind, made)
	return made
}

// formOf is the form of a struct's field. It is nil in a view.
func formOf(kind reflect.Type, name string) *form {
	if known := typeOf(kind); known != nil {
		return known.Fields[name]
	}
	return nil
}

func typeOf(kind reflect.Type) *mapForm {
	return cmp.Or(described().Types[kind.Name()], described().Types["_"+kind.Name()])
}

func (f *form) isLater() bool { return f != nil && f.Since > 0 }

func (f *form) setDefault(into reflect.Value) {
	must.OK(DoorJSON.Unmarshal(f.Default, into.Addr().Interface()))
}

// leavesOut reports whether this is a later field at its default. Bytes and JSON then have no entry for it.
func (f *form) leavesOut(item reflect.Value) bool {
	if !f.isLater() {
		return false
	}
	usual := reflect.New(item.Type()).Elem()
	f.setDefault(usual)
	return bytes.Equal(appendItem(nil, item), appendItem(nil, usual))
}

// SizeMax is the most bytes of an encoded value of this type.
func SizeMax(value Value) int {
	return layoutOf(reflect.Indirect(reflect.ValueOf(value)).Type()).SizeMax
}

func (d Digest) String() string { return hex.EncodeToString(d[:]) }

// Compare orders digests by their bytes.
func (d Digest) Compare(other Digest) int { return bytes.Compare(d[:], other[:]) }

// ParseDigest reads 64 hexadecimal characters.
func ParseDigest(text string) (Digest, error) {
	data, err := hex.DecodeString(text)
	if err != nil || len(data) != len(Digest{}) {
		return Digest{}, fault.InvalidField.In("id", "%.80q", text).WithLimit("64 of 0-9a-f").WithFix("give all of it")
	}
	return Digest(data), nil
}
