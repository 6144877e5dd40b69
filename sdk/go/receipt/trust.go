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
	engine := fmt.Sprintf("All members say that they ran %s. If this engine has a fault, all of them have it.", e.agreed.Engine)
	runtime := fmt.Sprintf("The runtime %s (%.16s) computes as it should. All members ran the same one.",
		pythonASCII(fmt.Sprintf("%.40s", core.Program.Entry)), core.Program.Digest)
	lines := slices.Concat([]string{e.ledgerTrusted()}, e.sessionLines(), []string{tier.WhoSees}, splitLines(core.Split), []string{
		counts.Replace(tier.Asked),
		e.method.Trusted(e.Verdict.Reexecuted),
	}, e.roots, []string{
		tier.Dispute,
		sentence("operators"),
		sentence(cmp.Or(when(e.hasChannel(), "chosen"), when(core.Buy != nil && core.Buy.Way == "auction", "auction"), "weights")),
		when(e.hasChannel(), sentence("vouched")),
		cmp.Or(when(e.agreed.Engine != "", engine), kind.OtherEngines),
		e.jail(),
		e.clusters(),
		when(core.Resources != values.Resources{CpuCores: 1}, sentence("resources")),
		dataSets(core.Data),
		causeLine(core.Cause),
		sentence("usage"),
		e.suites(),
		sentence("tls"),
	}, tier.Caveats, kind.Caveats, []string{
		when(core.Call != nil, sentence("ledger_says")),
		when(kind.Word == "runtime", runtime),
		sentence("keeper"),
	})
	must.Hold(slices.Equal(e.Trust, lists.Without(lines, []string{""})), "the trust list is not what the receipt rests on")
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
	own := when(allowed, " It belongs to the requester's side, which the job allowed.")
	if len(e.Genesis.Validators) == 0 {
		return fmt.Sprintf("One sequencer, %.16s, orders the ledger of network %.32s and sets its time. It could refuse "+
			"transactions, influence the draw, or show two histories. Two different signed checkpoints would prove the "+
			"latter.%s", e.agreed.LedgerTrust.Signers[0], e.Genesis.Name, own)
	}
	return fmt.Sprintf("Validators order the ledger of network %.32s and set its time. %s Those with over a third of "+
		"the stake could steer the draw. Such a group, of this or any earlier era, could sign a false history; the "+
		"genesis names %d.%s", e.Genesis.Name, tolerance(e.lineage[e.escrowPoint.Era]), len(e.Genesis.Ledger), own)
}

func tolerance(seats crypto.Seats) string {
	if faults := seats.FaultsTolerated(); faults > 0 {
		return fmt.Sprintf("Any %d of the %d validators may fail or lie.", faults, len(seats))
	}
	return fmt.Sprintf("With %d validator%s, no fault is tolerated: that takes four or more, each with less than "+
		"a third of the stake.", len(seats), when(len(seats) > 1, "s"))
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
	held := cmp.Or(strings.Join(layers, ", "), "none")
	return fmt.Sprintf("Jail layers that every agreeing member reports: %.256s. Nothing proves this to others.", held)
}

func (e *exam) clusters() string {
	onRay := func(member id) bool { return slices.Contains(e.offers[member].Capabilities, terms.OnRay) }
	count := len(lists.Filter(e.members, onRay))
	return when(count > 0, fmt.Sprintf("Guests of %d of the providers run on a Ray cluster. %s", count, sentence("ray_weakens")))
}

func causeLine(cause *values.Cause) string {
	if cause == nil {
		return ""
	}
	allowed := strings.NewReplacer("{policy}", cause.Policy, "{rule}", pythonASCII(cause.Rule)).Replace(sentence("allowed"))
	return strings.NewReplacer(
		"{clause}", cause.Clause, "{signed}", fmt.Sprint(cause.Signed), "{authorities}", fmt.Sprint(cause.Authorities),
		"{case}", fmt.Sprintf("%.16s", cause.Case), "{step}", cause.Step, "{allowed}", when(cause.Policy != "", allowed),
	).Replace(sentence("started"))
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
	return lists.Map(names, func(name string) string { return places.Replace(sentence("split_" + name)) })
}

func dataSets(uses []values.DataUse) string {
	named := lists.Map(uses, func(use values.DataUse) string { return fmt.Sprintf("%.16s (%d bytes)", use.Digest, use.SizeBytes) })
	const said = "Data sets: %s. Whoever could read the input can read them. Others can see that jobs share a set."
	return when(len(uses) > 0, fmt.Sprintf(said, strings.Join(named, ", ")))
}

func (e *exam) suites() string {
	suites := sortedSet(lists.Map(e.Bundles, func(bundle values.KeyBundle) string { return bundle.Suite }))
	classical := len(lists.Filter(e.Bundles, terms.PostQuantum)) < len(e.Bundles)
	weak := when(classical, " If somebody breaks a classical one, they can forge signatures.")
	return fmt.Sprintf("Signatures are %s.%s", strings.Join(suites, ", "), weak)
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
