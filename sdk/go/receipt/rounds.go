package receipt

import (
	"slices"

	"quorate/internal/crypto"
	"quorate/internal/lists"
	"quorate/internal/must"
	"quorate/internal/terms"
	"quorate/values"
)

func inRound(record values.RoundRecord) func(holds bool, what string) {
	return func(holds bool, what string) { must.Hold(holds, "round %d: %s", record.Round, what) }
}

func (e *exam) checkMembers() {
	e.drawn = terms.Members(e.Roster, e.agreed, &e.opened)
	e.members = terms.Providers(e.drawn)
	must.Hold(int64(len(e.Rounds)) <= e.agreed.Rounds, "more rounds than agreed")
	for _, record := range e.Rounds {
		round := e.checkAsked(record, e.members[len(e.asked):])
		e.checkAcks(record, round)
		e.asked, e.ballots = append(e.asked, round.asked...), append(e.ballots, round)
	}
	shown := e.members
	if e.check != nil { // its odds do not depend on who is asked, and its receipt has the offers only of those
		shown = lists.Among(e.members, e.asked)
		must.Hold(len(shown) == len(e.asked), "a provider was asked twice, or is not in the pool")
	}
	must.Hold(slices.Equal(lists.Map(e.Offers, signerOf), shown), "the offers are not those of the draw, in its order")
}

func (e *exam) checkAsked(record values.RoundRecord, due []id) ballot {
	need, round := inRound(record), ballot{number: record.Round, assignments: map[id]id{}}
	given := lists.Map(record.Assignments, crypto.BodyOf[values.Assignment])
	need(len(given) > 0, "nobody was asked")
	cohort := given[0].Cohort
	if record.Close != nil {
		round.closing = new(crypto.BodyOf[values.RoundClose](*record.Close))
		first := due[:min(int64(len(due)), e.method.WidthAtStart(record.Round))]
		parts := lists.Map(append([]id{round.closing.Salt}, first...), func(part id) []byte { return part[:] })
		cohort = crypto.Digest("cohort", parts...)
	}
	for at, item := range given {
		need(record.Assignments[at].Signer == e.agreed.Node, "an assignment is not the node's")
		need(e.isOurs(item.Network, item.Agreement) && item.Round == record.Round, "an assignment of another place")
		need(e.agreed.Attested || len(item.Wrap) > 0 == terms.TierOf(&e.job.Core).WrapsKeys, "an assignment with a wrong wrap")
		need(e.check != nil || at < len(due) && item.Member == due[at], "members were asked out of the order of the draw")
		need(item.Cohort == cohort, "another cohort root")
		round.assignments[item.Member], round.asked = crypto.ValueDigest(item), append(round.asked, item.Member)
		if len(item.Wrap) > 0 {
			e.wrapped = append(e.wrapped, item.Member)
		}
	}
	return round
}

// inOrder reports whether some has only members of all, each once, and in their order.
func inOrder(some, all []id) bool { return slices.Equal(some, lists.Among(all, some)) }

func (e *exam) checkAcks(record values.RoundRecord, round ballot) {
	need := inRound(record)
	for _, signed := range record.Acks {
		ack := crypto.BodyOf[values.Ack](signed)
		placed := e.isOurs(ack.Network, ack.Agreement) && ack.Round == record.Round && signed.Signer == ack.Member
		need(placed && round.assignments[ack.Member] == ack.Assignment, "an acknowledgement of another assignment")
	}
	need(inOrder(lists.Map(record.Acks, signerOf), round.asked), "acknowledgements out of the order of the assignments")
}

func (e *exam) checkBallots() {
	for at, record := range e.Rounds {
		e.checkEnd(record, e.ballots[at].closing)
		e.checkClaims(record, &e.ballots[at])
	}
	e.received = map[delivery]bool{}
	for _, signed := range e.Deliveries {
		if slices.Contains(otherEvidence, signed.Noun) {
			continue // the ledger would read it; the step of the delivery refuses it
		}
		ack := crypto.BodyOf[values.DeliveryAck](signed)
		placed := e.isOurs(ack.Network, ack.Agreement) && 1 <= ack.Round && ack.Round <= e.agreed.Rounds
		must.Hold(placed && signed.Signer == e.agreed.Node, "a delivery of another agreement, round or node")
		e.received[delivery{ack.Round, ack.ResultDigest}] = true
	}
	e.checkEvidence()
}

var otherEvidence = []string{"assignment", "commit", "round_close", "round_abort", "cancel_ack"}

func (e *exam) checkEnd(record values.RoundRecord, closing *values.RoundClose) {
	need := inRound(record)
	if e.check != nil {
		need(closing == nil && record.Abort == nil, "a check has no closing")
		return
	}
	if record.Abort != nil {
		abort := crypto.BodyOf[values.RoundAbort](*record.Abort)
		need(closing == nil, "it was both closed and aborted")
		placed := e.isOurs(abort.Network, abort.Agreement) && abort.Round == record.Round
		need(placed && record.Abort.Signer == e.agreed.Node, "an abort of another agreement, round or node")
	}
	if closing == nil {
		need(len(record.Openings) == 0, "openings without a closing")
		return
	}
	placed := e.isOurs(closing.Network, closing.Agreement) && closing.Round == record.Round
	need(placed && record.Close.Signer == e.agreed.Node, "a closing of another agreement, round or node")
	need(slices.Equal(closing.Members, lists.Map(record.Commits, signerOf)), "the closing does not list who committed")
	listed := int64(len(closing.Members))
	need(listed > 0 && int64(len(closing.Commits)) == listed && inOrder(closing.Members, e.members), "a malformed closing")
	width := e.method.Width(closing)
	need(e.method.Needed(width) <= listed && listed <= width, "the closing lists too few or too many")
	opens := crypto.Digest("audit-seed", closing.AuditSeed[:]) == e.agreed.AuditCommitment
	need(opens || !e.method.MayReexecute(), "another audit seed")
}

func (e *exam) checkClaims(record values.RoundRecord, round *ballot) {
	need, commits, signers := inRound(record), map[id]id{}, lists.Map(record.Commits, signerOf)
	need(lists.Unique(signers) && lists.Within(signers, round.asked), "a second commitment, or one that nobody asked for")
	for at, signed := range record.Commits {
		item := crypto.BodyOf[values.Commit](signed)
		placed := e.isOurs(item.Network, item.Agreement) && item.Round == record.Round && signed.Signer == item.Member
		need(placed && item.Assignment == round.assignments[item.Member], "a commitment of another assignment")
		need(round.closing == nil || round.closing.Commits[at] == item.Commit, "the closing lists another commitment")
		commits[item.Member] = item.Commit
	}
	round.committed, round.commitments, round.openings = lists.Among(e.members, signers), commits, record.Openings
	need(inOrder(round.openers(), signers), "openings out of the order of the commitments")
	if e.check != nil {
		need(inOrder(signers, round.asked), "commitments out of the order of the assignments")
		need(lists.Unique(e.check.OperatorsOf(signers)), "two machines of one operator")
		round.openings = slices.SortedFunc(slices.Values(record.Openings), func(one, other values.Opening) int {
			return slices.Index(e.members, one.Member) - slices.Index(e.members, other.Member)
		})
	}
	for _, item := range record.Openings {
		placed := e.isOurs(item.Network, item.Agreement) && item.Round == record.Round
		need(placed && item.Assignment == round.assignments[item.Member], "an opening of another assignment")
		body := values.Encode(item.Body)
		found := crypto.Digest("commit", item.Network[:], item.Assignment[:], item.Member[:], body, item.Nonce[:])
		need(len(item.Body.Evidence) > 0 == e.agreed.Attested && found == commits[item.Member], "an opening does not open its commitment")
	}
}

func (e *exam) checkVerdict() {
	found := e.judge(e.ballots, false).verdict
	must.Hold(values.Equal(found, e.Verdict), "the verdict is not what the openings say")
	must.Hold(len(found.Rounds) == len(e.Rounds), "rounds went on after a vote was accepted")
}

func (e *exam) checkDelivery() {
	if len(e.Deliveries) == 0 {
		return
	}
	must.Hold(e.Verdict.Accepted, "the delivery is of no accepted result")
	last := e.lastTally()
	agreed := e.ballots[len(e.ballots)-1].only(last.Agreed).results()
	results := lists.Map(e.Deliveries, func(signed values.Signed) id {
		ack := crypto.BodyOf[values.DeliveryAck](signed)
		must.Hold(ack.Round == last.Round && agreed[ack.ResultDigest], "what was delivered is not the agreed result")
		return ack.ResultDigest
	})
	must.Hold(lists.Rising(results, id.Compare), "the deliveries are not sorted, or one is there twice")
	must.Hold(int64(len(results)) >= e.agreed.Results, "a delivery needs %d results", e.agreed.Results)
}
