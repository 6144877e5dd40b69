package receipt

import (
	"bytes"
	"slices"

	"quorate/internal/crypto"
	"quorate/internal/lists"
	"quorate/internal/must"
	"quorate/internal/terms"
	"quorate/values"
)

func (e *exam) checkPanel(panel *values.PanelMembers) {
	call, members := e.job.Core.Call, terms.Providers(e.Roster.Entries)
	must.Hold(values.Equal(e.Roster, panel.Roster), "the members are not those that the ledger named")
	must.Hold(call != nil && e.agreed.Roster == call.Contract, "the agreement is not about the called contract")
	must.Hold(e.agreed.Rounds == 1 && e.agreed.Reserves == 0, "a call has one round and no reserve")
	count := int64(len(members))
	must.Hold(e.method.Least() <= count && count <= e.method.Replicas, "%d members run the call", count)
	must.Hold(len(lists.Among(members, panel.PassedOver)) == 0, "a member was passed over")
	place := func(provider id) id { return crypto.Digest("panel-place", panel.Beacon[:], provider[:]) }
	last := slices.MaxFunc(lists.Map(members, place), id.Compare)
	for _, passed := range panel.PassedOver {
		must.Hold(place(passed).Compare(last) < 0, "the beacon does not put the members where they are")
	}
	must.Hold(panel.DrawnMs <= e.opened.TimeMs, "the panel was drawn after the call")
}

func (e *exam) checkOutcome() {
	if vote := e.Verdict.Vote; len(e.Outcome) > 0 {
		must.Hold(e.job.Core.Call != nil, "an outcome of a call, and the job is none")
		must.Hold(vote != nil && crypto.BlobDigest(e.Outcome) == vote.Tag, "the outcome is not the one agreed on")
	}
}

// succeeded is nil unless the receipt shows a call that has succeeded.
func (e *exam) succeeded() *values.CallOutcome {
	if ended, err := values.Decode[values.Output](e.Outcome); err == nil && ended.Status == "success" {
		if outcome, err := values.Decode[values.CallOutcome](ended.Stdout); err == nil && outcome.Status == "ok" {
			return &outcome
		}
	}
	return nil
}

func (e *exam) possibleResults(call *values.ContractCall, outcome *values.CallOutcome) (found []string) {
	if e.settled.Cause != "settle" {
		found = []string{"unseen"}
	}
	switch {
	case !e.settled.Accepted:
		return []string{"void"}
	case e.settled.Cause != "settle" && len(e.Outcome) == 0:
		return append(found, "failed", "read", "conflict", "unpayable")
	case outcome == nil:
		return append(found, "failed")
	case outcome.State == call.State && len(outcome.Transfers) == 0 && call.DepositMicro == 0:
		return append(found, "read")
	}
	return append(found, "applied", "conflict", "unpayable")
}

// effectOfCall returns the payments of a call that was applied, or the deposit that comes back.
func (e *exam) effectOfCall() (payments []values.Payment, refundMicro int64) {
	call, settled, outcome := e.job.Core.Call, e.settled.Call, e.succeeded()
	if must.Hold((call == nil) == (settled == nil), "only one of job and settlement is about a call"); call == nil {
		return nil, 0
	}
	must.Hold(settled.Contract == call.Contract, "the settlement is of a call of another contract")
	allowed := e.possibleResults(call, outcome)
	must.Hold(slices.Contains(allowed, settled.Result), "the call was settled as %s, not as %v", settled.Result, allowed)
	moved := settled.State != call.State || settled.Version != call.Version
	must.Hold(settled.Result != "conflict" || moved, "the head is the one of the call, and there is no conflict")
	if settled.Result != "applied" {
		return nil, call.DepositMicro
	}
	must.Hold(settled.State == outcome.State && settled.Version-1 == call.Version, "the outcome leads to another head")
	if amount := call.DepositMicro; amount > 0 {
		payments = []values.Payment{{Source: e.agreed.Requester, Account: call.Contract, AmountMicro: amount, Reason: "deposit"}}
	}
	must.Hold(slices.Equal(e.paidAs("deposit"), payments), "the deposit is not as the call says")
	wanted := lists.Filter(outcome.Transfers, func(item values.ContractTransfer) bool { return item.AmountMicro != 0 })
	named := slices.EqualFunc(e.paidAs("transfer"), wanted, func(paid values.Payment, item values.ContractTransfer) bool {
		return paid.Source == call.Contract && bytes.HasPrefix(paid.Account[:], item.To) && paid.AmountMicro == item.AmountMicro
	})
	must.Hold(named, "the transfers are not those of the outcome")
	return append(payments, e.paidAs("transfer")...), 0
}
