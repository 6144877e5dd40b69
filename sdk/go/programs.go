package quorate

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/hex"
	"slices"
	"strings"

	"quorate/fault"
	"quorate/internal/crypto"
	"quorate/internal/must"
	"quorate/values"
)

// These functions read only what a job must say about its program. The providers validate the program itself.

const (
	wasmMagic, bytecodeMagic, wasiModule        = "\x00asm\x01\x00\x00\x00", "MHRB", "wasi_snapshot_preview1"
	customSection, importSection, exportSection = 0, 2, 7
)

type cursor []byte

func (c *cursor) take(size uint64) (taken []byte) {
	must.Be(size <= uint64(len(*c)), fault.MalformedModule, "program", "cut short")
	taken, *c = (*c)[:size], (*c)[size:]
	return taken
}

func (c *cursor) small() uint64 { return uint64(c.take(1)[0]) }

func (c *cursor) number() uint64 {
	number, size := binary.Uvarint(*c)
	must.Be(size > 0, fault.MalformedModule, "program", "a malformed number")
	*c = (*c)[size:]
	return number
}

func (c *cursor) name() string { return string(c.take(c.number())) }

func sections(module []byte, wanted uint64) (found []cursor) {
	isComponent := bytes.HasPrefix(module, []byte("\x00asm\x0d"))
	must.Be(!isComponent, fault.NotWasm, "program", "this SDK cannot submit a component; use quorate run")
	must.Be(bytes.HasPrefix(module, []byte(wasmMagic)), fault.NotWasm, "program", "not a WebAssembly module")
	for left := cursor(module[len(wasmMagic):]); len(left) > 0; {
		if number, body := left.small(), left.take(left.number()); number == wanted {
			found = append(found, body)
		}
	}
	return found
}

func programOf(code []byte, kind, profile, entry string, given []string) values.Program {
	return values.Program{
		Kind: kind, Digest: crypto.BlobDigest(code), SizeBytes: int64(len(code)), Profile: profile, Entry: entry,
		WasmTier: "none", Given: slices.Compact(slices.Sorted(slices.Values(given))),
	}
}

func wasmProgram(module []byte, entry string) values.Program {
	var given, exports []string
	imports := false
	for _, section := range sections(module, importSection) {
		for range section.number() {
			from, name := section.name(), section.name()
			need, known := values.Words().CallNeeds[name]
			isCall := from == wasiModule && known && section.small() == 0
			must.Be(isCall, fault.ForbiddenImport, "program", "%.80q of %.80q is no call of WASI preview 1", name, from)
			if section.number(); need != "" {
				given = append(given, need)
			}
			imports = true
		}
	}
	for _, section := range sections(module, exportSection) {
		for range section.number() {
			if name, kind, _ := section.name(), section.small(), section.number(); kind == 0 {
				exports = append(exports, name)
			}
		}
	}
	profile, usual := "pure", "run"
	if imports || !slices.Contains(exports, usual) && slices.Contains(exports, "_start") {
		profile, usual = "command", "_start"
	}
	entry = cmp.Or(entry, usual)
	must.Be(slices.Contains(exports, entry), fault.MissingEntry, "entry", "the module does not export %.80q", entry)
	return programOf(module, "wasm", profile, entry, given)
}

func runtimeProgram(name string) (program values.Program, code []byte, memoryBytesMin int64) {
	text, known := values.Words().Runtimes[name]
	must.Be(known, fault.InvalidField, "runtime", "none is called %q; see quorate runtime list", name)
	code = must.Get(hex.DecodeString(text))
	runtime, given := must.Get(values.Decode[values.Runtime](code)), []string{"clock", "environment", "files", "random"}
	return programOf(code, "runtime", "command", runtime.Name+" "+runtime.Version, given), code, runtime.MemoryBytesMin
}

func contractOf(code []byte) values.Contract {
	kind, declare := "wasm", wasmDeclaration
	if bytes.HasPrefix(code, []byte(bytecodeMagic)) {
		kind, declare = "bytecode", bytecodeDeclaration
	}
	declared := declare(code)
	return values.Contract{
		Kind: kind, Program: crypto.BlobDigest(code), SizeBytes: int64(len(code)), WasmTier: declared.WasmTier,
		MaxMemoryBytes: declared.MaxMemoryBytes, MaxCycles: declared.MaxCycles, MaxStateBytes: declared.MaxStateBytes,
		State: declared.State, Functions: declared.Functions,
	}
}

func wasmDeclaration(module cursor) values.Declaration {
	var found []cursor
	for _, section := range sections(module, customSection) {
		if section.name() == "quorate.contract" {
			found = append(found, section)
		}
	}
	must.Be(len(found) == 1, fault.BadContract, "program", "not made by quorate contract build")
	return must.Get(values.Decode[values.Declaration](found[0]))
}

// The form is in docs/spec/bytecode.md.
func bytecodeDeclaration(code cursor) values.Declaration {
	var header struct {
		_                  [8]byte
		Memory, StateBytes uint32
		Cycles             int64
		_                  [8]byte
		State              values.Digest
		Functions, Exports uint16
	}
	const functionBytes = 6
	must.Get(binary.Decode(code.take(uint64(binary.Size(header))), binary.LittleEndian, &header))
	code.take(functionBytes * uint64(header.Functions))
	functions := make([]values.FunctionSignature, header.Exports)
	for at := range functions {
		code.take(1)
		functions[at].Name = code.name()
		for range code.small() {
			kind := map[uint64]string{1: "int", 2: "bytes"}[code.small()]
			functions[at].Parameters = append(functions[at].Parameters, values.Parameter{Kind: kind, Name: code.name()})
		}
	}
	slices.SortFunc(functions, func(a, b values.FunctionSignature) int { return strings.Compare(a.Name, b.Name) })
	return values.Declaration{
		WasmTier: "none", MaxMemoryBytes: int64(header.Memory), MaxCycles: header.Cycles,
		MaxStateBytes: int64(header.StateBytes), State: header.State, Functions: functions,
	}
}
