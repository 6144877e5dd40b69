package values

import (
	"bytes"
	"cmp"
	"math"
	"regexp"
	"slices"
	"strings"

	"quorate/fault"
	"quorate/internal/lists"
	"quorate/internal/must"
)

// The conditions that values.json gives in words, for all values that can be part of a receipt, a draw or a draft.

// Suite has the sizes of the two public keys of a signature suite. A key that it does not use has the size 0.
type Suite struct{ Ed25519Bytes, MlDsaBytes int }

// Suites has each suite by its name.
var Suites = map[string]Suite{
	"ed25519": {32, 0}, "ml-dsa-44": {0, 1312}, "ml-dsa-65": {0, 1952}, "ml-dsa-87": {0, 2592},
	"ed25519+ml-dsa-65": {32, 1952},
}

// ContractIDBytes is how much of an account's id a contract sees.
const ContractIDBytes = 16

const elementFuelMin, arrayFuelMax = 100_000, 1 << 62

// ArrayOutputBytesMax is the most output of all elements of an array together.
const ArrayOutputBytesMax = 64 << 20

var mediaType = regexp.MustCompile(`^([a-z0-9][a-z0-9!#$&^_.+-]{0,62}/[a-z0-9][a-z0-9!#$&^_.+-]{0,62})?$`)

var plainName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$`)

var causeWord = regexp.MustCompile(`^[A-Za-z0-9_][A-Za-z0-9._@-]*$`)

var functionName = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_]{0,31}$`)

func rule(holds bool, field, what string) { must.Be(holds, fault.MalformedBytes, field, "%s", what) }

// Private reports whether input and result are sealed.
func (c *JobCore) Private() bool { return c.PrivacyLevel == "private" }

// FuelMost is the most fuel that the whole job can be billed for.
func (c *JobCore) FuelMost() int64 {
	if c.Elements > 1 {
		return c.Elements * max(c.Limits.Fuel, elementFuelMin)
	}
	return c.Limits.Fuel
}

func (c *JobCore) rules() {
	rule(mediaType.MatchString(c.InputMedia), "input_media", "no media type")
	rule(mediaType.MatchString(c.OutputMedia), "output_media", "no media type")
	labels := []string{c.Labels.Region, c.Labels.Domain, c.Labels.Risk, c.Labels.DataClass, c.Labels.Purpose}
	rule(c.Cause == nil || !slices.Contains(labels, ""), "labels", "a job with a cause has every label")
	rule(lists.Rising(c.Privacy, strings.Compare), "privacy", "not a sorted set")
	rule((c.Split != nil) == slices.Contains(c.Privacy, "split"), "split", "needed by privacy split and by no other")
	rule(len(c.ResultKey) > 0 == c.Private(), "result_key", "needed by a private job and by no other")
	rule(len(c.OwnershipKey) > 0 == c.Private(), "ownership_key", "needed by a private job and by no other")
	rule((c.Call != nil) == (c.Program.Profile == "contract"), "call", "given by a call of a contract and by no other")
	plain := !c.Private() && len(c.Privacy) == 0 && c.Elements == 1 && len(c.Arguments) == 0
	rule(c.Call == nil || plain, "call", "must be public, with one element and no arguments")
	if c.Elements > 1 {
		rule(c.Limits.Fuel <= arrayFuelMax/c.Elements, "fuel", "above 2^62 for all elements")
		rule(c.Limits.OutputBytes <= ArrayOutputBytesMax/c.Elements, "output_bytes", "above 64 MiB for all elements")
	}
}

func (c *Cause) rules() {
	for _, word := range []string{c.Clause, c.Case, c.Step, cmp.Or(c.Policy, "none")} {
		rule(causeWord.MatchString(word), "cause", "not only letters, digits and ._@-")
	}
}

func (j *Job) rules() {
	for _, part := range [][]byte{j.Pedersen, j.Salted, j.KeyCommitment, j.OutKeyCommitment, j.OwnershipProof} {
		rule(len(part) > 0 == j.Core.Private(), "job", "only a private job has commitments, and it has all")
	}
}

func (s *SplitTerms) rules() {
	noised := s.Mode == "bottleneck"
	rule(s.EpsilonMilli > 0 == noised && s.DeltaPpb > 0 == noised, "epsilon_milli", "needed by a bottleneck and by no other")
	rule(len(s.Follows) == 0 || len(s.Follows) == 32, "follows", "neither 0 nor 32 bytes")
}

func (l *JobLimits) rules() {
	rule(min(l.MemoryBytes, l.Fuel, l.RunMs, l.OutputBytes) >= 1, "limits", "each must be at least 1")
}

func (t *Timeouts) rules() {
	rule(min(t.MatchMs, t.TransferMs, t.RunMs, t.VerifyMs) >= 1, "timeouts", "each must be at least 1 ms")
}

func (p *Prices) rules() {
	isWhole := len(p.ProveMicro) == 0 || len(p.ProveMicro) == 5
	rule(isWhole && slices.IsSorted(p.ProveMicro), "prove_micro", "none, or 5 that never fall")
}

func (s *StarkStatement) rules() {
	rule(slices.Contains([]int64{1 << 8, 1 << 10, 1 << 12, 1 << 14, 1 << 16, 1 << 18}, s.Rows), "rows", "a power of four")
}

func (r *Resources) rules() {
	rule(r.CpuCores >= 1 && max(r.CpuCores, r.GpuUnits) <= 4096, "resources", "1 to 4096 cores, and up to 4096 GPUs")
}

func (p *Proof) rules() {
	majority := p.Threshold <= p.Replicas && 2*p.Threshold > p.Replicas
	rule(p.Threshold == 0 || majority, "threshold", "must be more than half of the replicas, and at most all")
}

func (p *Program) rules() {
	rule(p.Entry != "", "entry", "empty")
	rule(lists.Rising(p.Dependencies, Digest.Compare), "dependencies", "not a sorted set")
	rule(lists.Rising(p.Given, strings.Compare), "given", "not a sorted set")
	rule(!slices.Contains(p.Dependencies, p.Digest), "dependencies", "the program is listed among them")
	rule(len(p.Dependencies) == 0 || p.Profile != "contract", "dependencies", "given to a contract")
}

func (p *OwnersProposal) rules() {
	names := lists.Map(p.Owners, func(owner DataOwner) string { return owner.Name })
	accounts := lists.Map(p.Owners, func(owner DataOwner) Digest { return owner.Account })
	for _, name := range slices.Concat(names, p.Operators) {
		rule(plainName.MatchString(name), "proposal", "a name is no word such as acme-1")
	}
	rule(lists.Unique(names) && lists.Unique(accounts), "owners", "a name or a key comes twice")
	rule(len(p.Operators) == 3 && lists.Rising(p.Operators, strings.Compare), "operators", "not a sorted set of 3")
	rule(2 <= p.Least && p.Least <= int64(len(p.Owners)), "least", "not 2 to the number of owners")
}

func (c *Consent) rules() { rule(len(c.Parts) == 3, "parts", "not 3") }

func (b *KeyBundle) rules() {
	rule(Suites[b.Suite] == Suite{len(b.Ed25519), len(b.MlDsa)}, "bundle", "a key has not the size of its suite")
}

func (g *Genesis) rules() {
	part, whole := g.Threshold[0], g.Threshold[1]
	rule(whole-part < part && part <= whole, "threshold", "must be more than half, and at most all")
}

func (b *ClaimBody) rules() {
	rule(len(b.Evidence) == 0 || len(b.Evidence) == len(Digest{}), "evidence", "neither empty nor a digest")
}

func (s *Signature) rules() { rule(s.Index < s.Stamp.Size, "index", "not below the size of the batch") }

func (a *CallArgument) rules() {
	rule((a.Number == nil) != (a.Data == nil), "values", "neither a number nor bytes, or both")
}

func (o *CallOutcome) rules() {
	effects := len(o.Results) + len(o.Logs) + len(o.Emitted) + len(o.Changes) + len(o.Transfers)
	rule(o.Status == "ok" || effects == 0, "results", "given by a call that did not succeed")
}

func (w *Workspace) rules() {
	paths := lists.Map(w.Files, func(file RunFile) string { return file.Path })
	rule(lists.Rising(paths, strings.Compare), "files", "a path is repeated or out of order")
	taken := lists.Set(paths)
	for _, path := range paths {
		names := strings.Split(path, "/")
		fits := len(path) <= 1024 && len(names) <= 32 && !slices.Contains([]string{"dev", "resume", "tmp", "usr"}, names[0])
		for at, name := range names {
			plain := name != "" && name != "." && name != ".." && len(name) <= 255 && !strings.Contains(name, "\x00")
			fits = fits && plain && !taken[strings.Join(names[:at], "/")]
		}
		must.Be(fits, fault.MalformedBytes, "files", "%.80q is no free, plain and relative path", path)
	}
	for _, entry := range w.Environment {
		rule(strings.Index(entry, "=") > 0 && !strings.Contains(entry, "\x00"), "environment", "not NAME=value")
	}
}

// Compare orders balances by their accounts.
func (b Balance) Compare(other Balance) int { return bytes.Compare(b.Account, other.Account) }

func (c *ContractCall) rules() {
	rule(lists.Rising(c.Balances, Balance.Compare), "balances", "not in order, or one account twice")
	room, own := int64(math.MaxInt64), int64(-1)
	for _, balance := range c.Balances {
		room -= balance.AmountMicro
		rule(room >= 0, "balances", "more than there can be")
		if bytes.Equal(balance.Account, c.Contract[:ContractIDBytes]) {
			own = balance.AmountMicro
		}
	}
	rule(own >= c.DepositMicro, "balances", "the contract's own is missing, or below the deposit")
}

func (c *Contract) rules() {
	limits := Words().ContractLimits[c.WasmTier]
	rule((c.Kind == "bytecode") == (c.WasmTier == "none"), "wasm_tier", "none is for bytecode, and only for that")
	rule(c.SizeBytes >= 1 && c.MaxCycles >= 1, "contract", "no size, or no cycles")
	for at, amount := range []int64{c.SizeBytes, c.MaxMemoryBytes, c.MaxStateBytes, c.MaxCycles} {
		rule(amount <= cmp.Or(limits[at], amount), "contract", "above the limits of its tier")
	}
	names := lists.Map(c.Functions, func(one FunctionSignature) string { return one.Name })
	rule(lists.Rising(names, strings.Compare), "functions", "not sorted by name, or one name twice")
}

func (s *FunctionSignature) rules() {
	rule(functionName.MatchString(s.Name), "name", "not letters, digits and _")
	rule(lists.Unique(lists.Map(s.Parameters, func(one Parameter) string { return one.Name })), "parameters", "one name twice")
}

func (p *Parameter) rules() {
	rule(functionName.MatchString(p.Name), "name", "not letters, digits and _")
}
