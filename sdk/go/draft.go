package quorate

import (
	"cmp"
	"errors"
	"regexp"
	"slices"
	"strconv"

	"quorate/fault"
	"quorate/internal/crypto"
	"quorate/internal/lists"
	"quorate/internal/must"
	"quorate/internal/terms"
	"quorate/values"
)

const (
	mebibyte, scriptName, runInput = 1 << 20, "main.py", "application/vnd.quorate.run-input+cbor"
	budgetMicro, expirySlackMs     = 100_000_000, 600_000
	usualCopies                    = 3
	resultKeyBytes, dataBytesPerMs = 1216, 1_000
	functionFuel                   = 15e10 // what a function is billed for in 30 s
	scriptFuel                     = 1e11
	starterFuel                    = 1e9 // on top of a small named limit; starting takes about a third
)

// allowRay concerns only this client, and does not enter the signed job.
const allowRay = "ray"

var trust = values.Proof{Method: "trust", Replicas: 1, OneIn: 1}

// Draft is a job before it is sealed. Each method returns a new one. A mistake is reported by Submit or Quote. Unless
// you say otherwise, a job is private and checked: one operator delivers, and at least two that are drawn afterwards
// must agree.
type Draft struct {
	core      values.JobCore
	code      []byte
	inputs    [][]byte
	workspace values.Workspace
	arguments []string
	name      string
	chosen    []string
	isTight   bool
	err       error
}

func newDraft(fill func(*Draft)) Draft {
	draft := Draft{inputs: [][]byte{nil}, core: values.JobCore{
		PrivacyLevel: "private", Proof: confirm(usualCopies), BudgetMicro: budgetMicro,
		Resources: values.Resources{CpuCores: 1}, WrapAuthority: "client", DisputeDisclosure: "none",
	}}
	draft.err = must.Try(func() { fill(&draft) })
	return draft
}

// Job runs a WebAssembly module: a WASI command, or the function `run` of a module without imports.
func Job(module []byte) Draft { return Function(module, "") }

// Function is Job with another entry.
func Function(module []byte, entry string) Draft {
	return newDraft(func(d *Draft) { d.code, d.core.Program = module, wasmProgram(module, entry) })
}

// Python runs a script on the runtime "python" or "python-small". The script is as private as the input.
func Python(script []byte, runtime string) Draft {
	return newDraft(func(d *Draft) {
		var least int64
		d.core.Program, d.code, least = runtimeProgram(runtime)
		d.core.Limits = values.JobLimits{MemoryBytes: max(least, 256*mebibyte), Fuel: scriptFuel, RunMs: 300_000}
		d.workspace = values.Workspace{Name: scriptName, Files: []values.RunFile{{Path: scriptName, Content: script}}}
	})
}

var functionName = regexp.MustCompile(`^[a-z][a-z0-9_-]{0,39}$`)

// Sold calls a function that providers sell. An exact one is checked, and one provider runs any other.
func Sold(name string) Draft {
	return newDraft(func(d *Draft) {
		must.Be(functionName.MatchString(name), fault.InvalidField, "function", "%.60q is no name; see Market", name)
		d.code, d.core.Program = []byte(name), programOf([]byte(name), "function", "pure", name, nil)
		d.core.Limits, d.core.Proof = values.JobLimits{MemoryBytes: 256 * mebibyte, Fuel: functionFuel}, trust
	})
}

func (d Draft) with(field string) Draft {
	var why string
	switch {
	case slices.Contains(d.chosen, field):
		why = "given twice"
	case d.core.Call != nil && !slices.Contains([]string{"timeouts", "budget", "name", "deposit", "trust"}, field):
		why = "given to a call of a contract"
	case d.core.Call == nil && field == "deposit":
		why = "only a call of a contract has one"
	case d.core.Program.Kind == "function":
		if field == "environment" || field == "data" || field == "seed" {
			why = "given to a function"
		}
	case d.core.Program.Profile == "pure" && slices.Contains([]string{"files", "environment", "arguments", "data"}, field):
		why = "a program without imports has none"
	}
	if why != "" && d.err == nil {
		d.err = fault.ContradictoryOptions.In(field, "%s", why).WithFix("leave it out")
	}
	d.chosen = append(slices.Clip(d.chosen), field)
	return d
}

// PrivateInput is sealed: only the drawn providers can read it. Several inputs make an array, with one run for each.
func (d Draft) PrivateInput(first []byte, more ...[]byte) Draft {
	d.inputs = append([][]byte{first}, more...)
	return d.with("input")
}

// PublicInput makes input, files and result readable for the node.
func (d Draft) PublicInput(first []byte, more ...[]byte) Draft {
	d.core.PrivacyLevel = "public"
	return d.PrivateInput(first, more...)
}

// Files are what the program finds in its folder. Like Environment and Arguments, they are part of the input.
func (d Draft) Files(files map[string][]byte) Draft {
	d.workspace.Files = slices.Clone(d.workspace.Files)
	for path, content := range files {
		d.workspace.Files = append(d.workspace.Files, values.RunFile{Path: path, Content: content})
	}
	slices.SortFunc(d.workspace.Files, byPath)
	return d.with("files")
}

// Data lets the program read the files of these sets. Their keys are part of the input, and as private as it is.
func (d Draft) Data(sets ...values.DataSet) Draft {
	d.workspace.Data, d.core.Data = sets, nil
	for _, set := range sets {
		d.core.Data = append(d.core.Data, crypto.UseOf(set))
	}
	return d.with("data")
}

// Environment takes entries of the form NAME=value.
func (d Draft) Environment(entries ...string) Draft {
	d.workspace.Environment = entries
	return d.with("environment")
}

// Arguments follow the program's name.
func (d Draft) Arguments(words ...string) Draft {
	d.arguments = words
	return d.with("arguments")
}

// Seed makes the program draw the same random numbers in every job, so they are not fit for keys. Without it, each job
// gets a fresh seed, which is as private as the input.
func (d Draft) Seed(number int64) Draft {
	d.workspace.Seed = strconv.AppendInt(nil, number, 10)
	return d.with("seed")
}

// Quorum is the proof in which so many providers vote. With the threshold 0, the network says how many must agree.
func Quorum(replicas, threshold int) values.Proof {
	return values.Proof{Method: "quorum", Replicas: int64(replicas), Threshold: int64(threshold), OneIn: 1}
}

func confirm(copies int) values.Proof {
	return values.Proof{Method: "confirm", Replicas: int64(copies), OneIn: 1}
}

// Replicas requires at least so many operators to agree. In an auction or with a bond, so many providers vote.
func (d Draft) Replicas(count int) Draft { return d.Proof(confirm(count)).with("replicas") }

// Trust lets one provider run the job. Nobody checks its result.
// A call of a contract needs it if the contract's owner has chosen that.
func (d Draft) Trust() Draft {
	if d.core.Call != nil && d.core.Proof.Replicas == 1 {
		return d.with("trust")
	}
	return d.Proof(trust)
}

// Proof chooses a method: confirm, quorum, rerun or trust.
func (d Draft) Proof(proof values.Proof) Draft {
	d.core.Proof = proof
	return d.with("proof")
}

// proof is a vote where a check cannot serve, unless the user has named the check.
func (d Draft) proof() values.Proof {
	switch proof, count := d.core.Proof, int(d.core.Proof.Replicas); {
	case !terms.Method(proof).IsCheck() || terms.SuitsCheck(&d.core):
	case slices.Contains(d.chosen, "replicas"):
		return Quorum(count, 0)
	case !slices.Contains(d.chosen, "proof"):
		return Quorum(count, count)
	}
	return d.core.Proof
}

// needsPoolSize reports whether the budget is the default of a check, which must be able to pay a majority.
func (d Draft) needsPoolSize() bool {
	return terms.Method(d.proof()).IsCheck() && !slices.Contains(d.chosen, "budget")
}

// forPool has such a budget for a pool of so many operators.
func (d Draft) forPool(operators int64) Draft {
	copies := d.core.Proof.Replicas
	return d.Budget(budgetMicro * max(copies, terms.CountEnough(operators, copies, false)) / copies)
}

// variants has the ways to run it, the best and dearest first. A default vote has four members if it can.
func (d Draft) variants() []Draft {
	all := []Draft{d}
	if !slices.Contains(d.chosen, "proof") && d.core.Call == nil && d.proof().Method == "quorum" {
		all = []Draft{d.Proof(Quorum(4, 3)), d}
	}
	if d.getsStarterFuel() {
		d.isTight = true
		all = append(all, d)
	}
	return all
}

func (d Draft) getsStarterFuel() bool {
	return d.core.Program.Kind == "runtime" && !d.isTight && 0 < d.core.Limits.Fuel && d.core.Limits.Fuel < scriptFuel
}

// Limits hold for each run. A zero keeps the default.
func (d Draft) Limits(limits values.JobLimits) Draft {
	d.core.Limits = filled(limits, d.core.Limits)
	return d.with("limits")
}

// Timeouts are the clocks of the phases. A zero keeps the default.
func (d Draft) Timeouts(clocks values.Timeouts) Draft {
	d.core.Timeouts = clocks
	return d.with("timeouts")
}

// Demands restrict who may run the job. A private job runs on a provider's Ray cluster only if Allow has "ray".
// With "thin-pool" there, over a third of the operators suffice for a result, if nobody differs.
func (d Draft) Demands(demands values.Demands) Draft {
	d.core.Demands = demands
	return d.with("demands")
}

// Regions restrict where the providers say that they are.
func (d Draft) Regions(names ...string) Draft {
	d.core.Regions = names
	return d.with("regions")
}

// Budget is the most that the job may cost, in micro-credits, even if a dispute then stays undecided.
func (d Draft) Budget(micro int64) Draft {
	d.core.BudgetMicro = micro
	return d.with("budget")
}

// Auction buys in an auction of up to 15 s: the lowest sealed bids win.
func (d Draft) Auction() Draft {
	d.core.Buy = &values.Buy{Way: "auction", AnswerMs: 15_000, Jobs: 1}
	return d.with("buy")
}

// Name is shown in lists. The node can read it.
func (d Draft) Name(name string) Draft {
	d.name = name
	return d.with("name")
}

func filled(limits, usual values.JobLimits) values.JobLimits {
	return values.JobLimits{
		MemoryBytes: cmp.Or(limits.MemoryBytes, usual.MemoryBytes), Fuel: cmp.Or(limits.Fuel, usual.Fuel),
		RunMs: cmp.Or(limits.RunMs, usual.RunMs), OutputBytes: cmp.Or(limits.OutputBytes, usual.OutputBytes),
	}
}

// checked ends the chain if a reader would refuse what the user has given.
func checked[V values.Value](value V) V {
	if refusal, is := errors.AsType[*fault.Error](values.Check(value)); is {
		refusal.Kind = fault.InvalidField
		must.OK(refusal.WithFix("correct it"))
	}
	return value
}

// build returns the core with zeros for keys, nonce and sealed module, and the plain input.
func (d Draft) build(nowMs int64, genesis *values.Genesis) (values.JobCore, []byte) {
	must.OK(d.err)
	must.Be(len(d.inputs) > 0, fault.InvalidField, "draft", "it was not made by Job, Python, Sold or Call")
	core, input := d.core, d.inputs[0]
	core.Proof = d.proof()
	if isOfSeveral := core.Proof.Method == "quorum" || terms.Method(core.Proof).IsCheck(); isOfSeveral && core.Proof.Replicas < 2 {
		must.OK(fault.InvalidField.In("replicas", "%d", core.Proof.Replicas).WithLimit("2 to 64").WithFix("use Trust for one provider"))
	}
	if core.Call != nil && core.Proof.Replicas == 1 && !slices.Contains(d.chosen, "trust") {
		why := "one provider alone decides this contract's results, state and money"
		must.OK(fault.PolicyRefused.In("proof", "%s", why).WithFix("accept that with Trust"))
	}
	// The client itself makes the checks of spot and stark, so the job would go unchecked.
	lacking := slices.Contains([]string{"spot", "stark", "own"}, core.Proof.Method)
	must.Be(!lacking, fault.PolicyRefused, "proof", "this module has no proof %s; use Python", core.Proof.Method)
	if core.Program.Kind == "function" && core.Proof.Method != "trust" {
		core.Program.Profile = "repeatable"
	}
	core.Elements = int64(len(d.inputs))
	usual := values.JobLimits{MemoryBytes: 64 * mebibyte, Fuel: 1e10, RunMs: 30_000, OutputBytes: mebibyte}
	if core.Elements > 1 {
		usual.Fuel, usual.OutputBytes = 1e9, min(mebibyte, values.ArrayOutputBytesMax/core.Elements)
	}
	if core.Program.Kind == "runtime" {
		d.workspace = withStarter(d.workspace, d.isTight)
	}
	if d.getsStarterFuel() {
		core.Limits.Fuel += starterFuel
	}
	if !slices.Contains(core.Program.Given, "random") {
		d.workspace.Seed = nil
	} else if d.workspace.Seed == nil {
		d.workspace.Seed = crypto.Random()
	}
	if len(d.workspace.Files)+len(d.workspace.Environment)+len(d.workspace.Seed)+len(d.arguments)+len(core.Data) > 0 {
		d.workspace.Name, core.InputMedia = cmp.Or(d.workspace.Name, "program"), runInput
		input = values.Encode(checked(values.RunInput{Workspace: d.workspace, Arguments: d.arguments, Inputs: d.inputs}))
	} else if core.Elements > 1 {
		input = values.Encode(checked(values.ArrayInput{Items: d.inputs}))
	}
	core.Limits = filled(core.Limits, usual)
	clocks, runMs := &core.Timeouts, core.Limits.RunMs
	matchMs := int64(30_000)
	if core.Buy != nil {
		matchMs += core.Buy.AnswerMs
	}
	clocks.MatchMs, clocks.VerifyMs = cmp.Or(clocks.MatchMs, matchMs), cmp.Or(clocks.VerifyMs, 60_000)
	transferMs := 300_000 + 5_000*int64(len(d.code)/mebibyte)
	for _, use := range core.Data {
		transferMs += use.SizeBytes / dataBytesPerMs
	}
	// A contract call has no substitutes, and must not take effect a day later.
	waitsForSlots := untilStartMs(*clocks) == 0 && core.Call == nil
	clocks.TransferMs = cmp.Or(clocks.TransferMs, transferMs)
	clocks.RunMs = cmp.Or(clocks.RunMs, max(runMs, min(core.Elements*runMs, 600_000)))
	if waitsForSlots {
		totalMs := extendTransferMs(*clocks, core.Proof, genesis, core.Demands.BondMicro > 0)
		clocks.WaitMs = totalMs - clocks.TransferMs
	}
	allowed := core.Demands.Allow
	core.Demands.NoRay = core.Demands.NoRay || core.Private() && !slices.Contains(allowed, allowRay)
	core.Demands.Allow = lists.Filter(allowed, func(name string) bool { return name != allowRay })
	core.StartedMs = nowMs
	core.ExpiresMs = nowMs + clocks.MatchMs + terms.RoundsMax*(untilStartMs(*clocks)+clocks.RunMs+clocks.VerifyMs) + expirySlackMs
	if core.Private() {
		core.ResultKey, core.OwnershipKey = make([]byte, resultKeyBytes), make([]byte, len(values.Digest{}))
		if core.Program.Kind == "wasm" { // The code of a runtime or a function only names it.
			core.SealedModules = make([]values.Digest, 1)
		}
	}
	return checked(core), input
}
