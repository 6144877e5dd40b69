package receipt

import (
	"fmt"
	"slices"

	"quorate/internal/crypto"
	"quorate/internal/lists"
	"quorate/internal/plans"
	"quorate/internal/terms"
	"quorate/values"
)

type id = values.Digest

// exam is a receipt while it is being checked. Each step fills in what it has proved, for the steps after it.
type exam struct {
	*values.Receipt
	pins Pins

	network     id
	verifier    *crypto.Verifier
	job         values.Job
	session     *plans.Cost
	gathering   *values.Gathering
	agreed      *values.Agreement
	method      terms.Method
	check       *terms.Check // only with the proof confirm
	offers      map[id]values.Offer
	opened      values.EscrowOpened
	lineage     crypto.Lineage
	escrowPoint values.Checkpoint
	drawn       []values.RosterEntry
	members     []id
	asked       []id
	wrapped     []id
	roots       []string
	ballots     []ballot
	received    map[delivery]bool
	settled     *values.Settlement
	vouched     bool
}

var carried = values.Carried

// first is the beginning of a text or a digest.
func first(letters int, item any) string { return fmt.Sprintf("%.*s", letters, item) }

func sentence(name string) string { return values.Words().Sentences[name] }

func signerOf(signed values.Signed) id { return signed.Signer }

func (e *exam) lastTally() values.Tally { return e.Verdict.Rounds[len(e.Verdict.Rounds)-1] }

func (e *exam) isOurs(network, agreement id) bool {
	return network == e.network && agreement == e.opened.Agreement
}

func (e *exam) deposit() int64 {
	if call := e.job.Core.Call; call != nil {
		return call.DepositMicro
	}
	return 0
}

// statements has those of a round that the ledger accepts as evidence.
func statements(record values.RoundRecord) []values.Signed {
	found := slices.Concat(record.Assignments, record.Commits)
	for _, end := range []*values.Signed{record.Close, record.Abort} {
		if end != nil {
			found = append(found, *end)
		}
	}
	return found
}

// furtherEvents has the events of the ledger that the receipt shows beside the escrow.
func (e *exam) furtherEvents() []*values.Proven {
	return lists.Without([]*values.Proven{e.Settlement, e.Replaced, e.Confirmers}, []*values.Proven{nil})
}

// signed has every signed statement. One that is not in this list is never verified.
func (e *exam) signed() []values.Signed {
	found := slices.Concat([]values.Signed{e.Job, e.Agreement}, e.Escrow.Checkpoints, e.Deliveries, e.Offers)
	for _, proven := range e.furtherEvents() {
		found = append(found, proven.Checkpoints...)
	}
	if e.Voucher != nil {
		found = append(found, *e.Voucher)
	}
	for _, record := range e.Rounds {
		found = append(append(found, statements(record)...), record.Acks...)
	}
	return found
}
