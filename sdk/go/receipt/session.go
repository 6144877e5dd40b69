package receipt

import (
	"fmt"
	"math/big"
	"math/bits"
	"slices"
	"strconv"
	"strings"

	"quorate/internal/crypto"
	"quorate/internal/lists"
	"quorate/internal/must"
	"quorate/internal/plans"
	"quorate/internal/terms"
	"quorate/values"
)

const sessionParts, sessionResults, fuelBucketMin, colludersPerMille = 3, 2, 1024, 100

func (e *exam) partSizes() []int64 {
	return lists.Map(e.job.Parts, func(part values.InputPart) int64 { return part.SizeBytes })
}

func (e *exam) checkSession() {
	core, parts := &e.job.Core, e.job.Parts
	must.Hold(core.Program.Kind == "plan" && core.Elements == 1 && len(core.Data) == 0, "shares take one plan and one table")
	own := core.Proof.Method == "quorum" && core.Proof.Replicas == sessionParts && core.Proof.Threshold == sessionResults
	must.Hold(own, "shares have their own proof")
	digests := lists.Map(parts, func(part values.InputPart) id { return part.Digest })
	must.Hold(len(parts) == sessionParts && lists.Unique(digests), "the parts are not %d different ones", sessionParts)
	rows := lists.Map(parts, func(part values.InputPart) []byte {
		return slices.Concat(part.Digest[:], crypto.Number(part.SizeBytes), part.Salted[:], part.KeyCommitment[:])
	})
	covered := e.job.InputDigest == crypto.Digest("input parts", rows...) && e.job.InputBytes == slices.Max(e.partSizes())
	must.Hold(covered, "the parts are not those that the ownership proof covers")
	shown := crypto.BlobDigest(e.Program) == core.Program.Digest && int64(len(e.Program)) == core.Program.SizeBytes
	must.Hold(shown, "these bytes are not the plan of the job")
	plan := e.checkedPlan()
	e.session = new(plans.CostOf(plan))
	isStudy := slices.ContainsFunc(plan.Steps, func(step values.PlanStep) bool {
		return step.Operation == "check_range" || step.Operation == "rank" || step.Operation == "permute"
	})
	if plan.IsPacked {
		must.Hold(core.Program.Entry == "packed", "the entry is not that of the plan")
	} else if isStudy {
		must.Hold(core.Program.Entry == "study", "the entry is not that of the plan")
	}
	fuel := max(fuelBucketMin, int64(1)<<bits.Len64(uint64(e.session.Fuel-1)))
	must.Hold(core.Limits.Fuel == fuel, "the fuel is not that of the plan")
}

func (e *exam) checkedPlan() values.Plan {
	if e.job.Core.InputMedia == ownersMedia {
		return e.checkGathering()
	}
	return must.Get(values.Decode[values.Plan](e.Program))
}

func grouped(number int64) string {
	text := strconv.FormatInt(number, 10)
	for at := len(text) - 3; at > 0; at -= 3 {
		text = text[:at] + "," + text[at:]
	}
	return text
}

// ratio rounds once, as Python's division of integers does.
func ratio(amount *big.Int, by int64) float64 {
	found, _ := new(big.Rat).SetFrac(amount, big.NewInt(by)).Float64()
	return found
}

func timesTheMost(amounts []int64) string {
	return fmt.Sprintf("%.1f", ratio(terms.Sum(amounts...), max(1, slices.Max(amounts))))
}

func (e *exam) sessionLines() []string {
	if e.session == nil {
		return nil
	}
	names, sizes := lists.Map(e.drawn, terms.OperatorOf), e.partSizes()
	all := carried("session_operators", "first", strings.Join(names[:len(names)-1], ", "), "last", names[len(names)-1])
	lines := []string{
		strings.Replace(terms.TierOf(&e.job.Core).Split, "{operators}", all, 1),
		carried("session_plan", "size", grouped(e.session.SentBytes), "rounds", e.session.Rounds),
		carried("session_parts", "sizes", strings.Join(lists.Map(sizes, grouped), " + "), "times", timesTheMost(sizes)),
	}
	var times []int64
	for _, record := range e.Rounds {
		for _, item := range record.Openings {
			name, body := names[slices.Index(e.members, item.Member)], item.Body
			times = append(times, body.CpuBucketMs)
			seconds := fmt.Sprintf("%.6g", ratio(big.NewInt(body.CpuBucketMs), 1000))
			lines = append(lines, carried("session_report", "name", name, "size", grouped(body.OutBucketBytes), "seconds", seconds))
		}
	}
	if terms.Sum(times...).Sign() > 0 {
		lines = append(lines, carried("session_cpu", "times", timesTheMost(times)))
	}
	return slices.Concat(e.ownersLines(), lines, []string{e.collusion()})
}

func (e *exam) collusion() string {
	pool, named := terms.Neighbourhoods(e.Roster), len(e.job.Core.Demands.Operators) > 0
	if named && pool == sessionParts {
		return carried("session_named")
	}
	choose := func(from, count int64) int64 { return new(big.Int).Binomial(from, count).Int64() }
	colluders, ways := max(sessionResults, (pool*colludersPerMille+999)/1000), int64(0)
	for bad := int64(sessionResults); bad <= sessionParts; bad++ {
		ways += choose(colluders, bad) * choose(pool-colluders, sessionParts-bad)
	}
	perBillion := terms.Ceil(terms.Product(ways, 1e9), big.NewInt(choose(pool, sessionParts)))
	percent, advice := fmt.Sprintf("%.1f", ratio(perBillion, 1e7)), when(!named, carried("session_advice"))
	return carried("session_odds", "colluders", colluders, "pool", pool, "percent", percent) + advice
}
