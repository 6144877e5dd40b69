package receipt

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"quorate/internal/crypto"
	"quorate/internal/lists"
	"quorate/internal/must"
	"quorate/internal/terms"
	"quorate/values"
)

func when(holds bool, text string) string {
	if holds {
		return text
	}
	return ""
}

func sortedSet(words []string) []string { return slices.Compact(slices.Sorted(slices.Values(words))) }

func (e *exam) checkTrust() {
	core := &e.job.Core
	tier, kind := terms.TierOf(core), terms.KindOf(core.Program)
	counts := strings.NewReplacer("{asked}", strconv.Itoa(len(e.asked)), "{drawn}", strconv.Itoa(len(e.members)))
	engine := carried("engine", "engine", e.agreed.Engine)
	runtime := carried("runtime", "entry", pythonASCII(first(40, core.Program.Entry)), "digest", first(16, core.Program.Digest))
	isSealed := len(core.SealedModules) > 0
	caveats := lists.Without(kind.Caveats, []string{when(isSealed, carried("unsealed_model"))})
	lines := slices.Concat([]string{e.ledgerTrusted()}, e.sessionLines(), []string{tier.WhoSees}, splitLines(core.Split), []string{
		counts.Replace(tier.Asked),
		e.proofTrusted(),
		when(e.check != nil && e.check.AllowsThinPool, carried("thin_pool")),
		when(core.VotesOnFiles, carried("named_files")),
	}, e.roots, []string{
		tier.Dispute,
		carried("operators"),
		carried(cmp.Or(when(e.hasChannel(), "chosen"), when(core.Buy != nil && core.Buy.Way == "auction", "auction"), "weights")),
		when(e.hasChannel(), carried("vouched")),
		cmp.Or(when(e.agreed.Engine != "", engine), kind.OtherEngines),
		e.jail(),
		e.clusters(),
		when(core.Resources != values.Resources{CpuCores: 1}, carried("resources")),
		dataSets(core.Data),
		causeLine(core.Cause),
		carried("usage"),
		e.suites(),
		carried("tls"),
	}, tier.Caveats, caveats, []string{
		when(isSealed, carried("sealed_program")),
		when(core.Call != nil, carried("contract")),
		when(kind.Word == "runtime", runtime),
		carried("keeper"),
	})
	must.Hold(slices.Equal(e.Trust, lists.Without(lines, []string{""})), "the trust list is not what the receipt rests on")
}

func (e *exam) proofTrusted() string {
	if e.check != nil {
		return e.check.Odds(e.Verdict)
	}
	return e.method.Trusted(e.Verdict.Reexecuted)
}

// shownTrust is the list for people. A native job must carry the name of an engine that no member has used, so that is
// corrected.
func (e *exam) shownTrust() []string {
	frozen := carried("engine", "engine", e.agreed.Engine)
	corrected := sentence("kind." + e.job.Core.Program.Kind + ".engine")
	return lists.Map(e.Trust, func(line string) string { return cmp.Or(when(line == frozen, corrected), line) })
}

func (e *exam) checkSimulated() {
	ofTier := []string{terms.TierOf(&e.job.Core).Enclave}
	words := lists.Filter(ofTier, func(family string) bool { return strings.HasPrefix(family, "sim-") })
	for _, member := range e.asked {
		words = sortedSet(append(words, e.offers[member].Simulated...))
	}
	must.Hold(slices.Equal(e.Simulated, words), "it names %q as simulated, its offers %q", e.Simulated, words)
}

func (e *exam) ledgerTrusted() string {
	allowed := slices.Contains(e.job.Core.Demands.Allow, terms.OwnSequencer)
	own, network := when(allowed, carried("own_ledger")), first(32, e.Genesis.Name)
	signer := first(16, e.agreed.LedgerTrust.Signers[0])
	if len(e.Genesis.Validators) == 0 && len(e.Handovers) == 0 {
		return carried("sequencer", "signer", signer, "network", network) + own
	}
	survived := tolerance(e.lineage[e.escrowPoint.Era])
	if len(e.Genesis.Validators) == 0 {
		return carried("handed_over", "signer", signer, "network", network, "tolerance", survived) + own
	}
	return carried("validators", "network", network, "tolerance", survived, "founders", len(e.Genesis.Ledger)) + own
}

func tolerance(seats crypto.Seats) string {
	if faults := seats.FaultsTolerated(); faults > 0 {
		return carried("tolerates", "faults", faults, "count", len(seats))
	}
	return carried("tolerates_none", "count", len(seats), "s", when(len(seats) > 1, "s"))
}

func (e *exam) jail() string {
	if !e.Verdict.Accepted {
		return ""
	}
	agreed := e.ballots[len(e.ballots)-1].only(e.lastTally().Agreed).openings
	layers := sortedSet(agreed[0].Body.Isolation)
	for _, item := range agreed {
		layers = lists.Among(layers, item.Body.Isolation)
	}
	held := cmp.Or(strings.Join(layers, ", "), carried("jail_none"))
	return carried("jail", "layers", first(256, held))
}

func (e *exam) clusters() string {
	onRay := func(member id) bool { return slices.Contains(e.offers[member].Capabilities, terms.OnRay) }
	count := len(lists.Filter(e.members, onRay))
	return when(count > 0, carried("ray", "count", count))
}

func causeLine(cause *values.Cause) string {
	if cause == nil {
		return ""
	}
	allowed := when(cause.Policy != "", carried("allowed", "policy", cause.Policy, "rule", pythonASCII(cause.Rule)))
	return carried("started", "clause", cause.Clause, "signed", cause.Signed, "authorities", cause.Authorities,
		"case", first(16, cause.Case), "step", cause.Step, "allowed", allowed)
}

func splitLines(split *values.SplitTerms) []string {
	if split == nil {
		return nil
	}
	epsilon := fmt.Sprintf("%d.%03d", split.EpsilonMilli/1000, split.EpsilonMilli%1000)
	places := strings.NewReplacer(
		"{first}", fmt.Sprint(split.First), "{second}", fmt.Sprint(split.Second), "{layers}", fmt.Sprint(split.Layers),
		"{samples}", fmt.Sprint(split.Samples), "{recovered}", fmt.Sprint(split.RecoveredPercent),
		"{epsilon}", strings.TrimSuffix(strings.TrimRight(epsilon, "0"), "."), "{delta}", fmt.Sprint(split.DeltaPpb),
		"{follows}", fmt.Sprintf("%x", []byte(split.Follows)),
	)
	names := []string{"cut", cmp.Or(when(split.Samples > 0, "tested"), "untested"), split.Mode}
	if len(split.Follows) > 0 {
		names = append(names, "follows")
	}
	return lists.Map(names, func(name string) string { return places.Replace(carried("split_" + name)) })
}

func dataSets(uses []values.DataUse) string {
	named := lists.Map(uses, func(use values.DataUse) string {
		return carried("data_set", "digest", first(16, use.Digest), "size", use.SizeBytes)
	})
	return when(len(uses) > 0, carried("data_sets", "sets", strings.Join(named, ", ")))
}

func (e *exam) suites() string {
	suites := sortedSet(lists.Map(e.Bundles, func(bundle values.KeyBundle) string { return bundle.Suite }))
	classical := len(lists.Filter(e.Bundles, terms.PostQuantum)) < len(e.Bundles)
	return carried("suites", "suites", strings.Join(suites, ", ")) + when(classical, carried("suites_classical"))
}

// pythonASCII quotes a text as Python's ascii() does.
func pythonASCII(text string) string {
	quote := '\''
	if strings.Contains(text, "'") && !strings.Contains(text, `"`) {
		quote = '"'
	}
	out := []byte{byte(quote)}
	for _, letter := range text {
		switch at := strings.IndexRune("\t\n\r", letter); {
		case letter == quote || letter == '\\':
			out = append(out, '\\', byte(letter))
		case at >= 0:
			out = append(out, '\\', "tnr"[at])
		case ' ' <= letter && letter <= '~':
			out = append(out, byte(letter))
		case letter <= 0xff:
			out = fmt.Appendf(out, `\x%02x`, letter)
		case letter <= 0xffff:
			out = fmt.Appendf(out, `\u%04x`, letter)
		default:
			out = fmt.Appendf(out, `\U%08x`, letter)
		}
	}
	return string(append(out, byte(quote)))
}
