package receipt

import (
	"cmp"
	"slices"

	"quorate/internal/crypto"
	"quorate/internal/lists"
	"quorate/internal/must"
	"quorate/internal/plans"
	"quorate/values"
)

// The input of a job of several owners has this media type. Its program is a proposal with consents (docs/adr/secret-shares.md).
const ownersMedia = "application/vnd.quorate.owners"

// checkGathering returns the plan, if the job is on the terms that each consent has signed.
func (e *exam) checkGathering() values.Plan {
	e.gathering = new(must.Get(values.Decode[values.Gathering](e.Program)))
	core, proposal := &e.job.Core, e.gathering.Proposal
	plan := must.Get(values.Decode[values.Plan](proposal.Plan))
	due, proposed, last := plans.OwnedBytes(plan, proposal.Owners), crypto.ValueDigest(proposal), int64(-1)
	must.Hold(core.Network == proposal.Network, "the job has another network than its proposal")
	must.Hold(core.Requester == proposal.Proposer, "the requester is not the proposer")
	must.Hold(slices.Equal(core.Demands.Operators, proposal.Operators), "the job has other operators than its proposal")
	must.Hold(len(core.Demands.Allow) == 0 && core.DisputeDisclosure == "none", "the job allows what no owner has signed")
	for _, signed := range e.gathering.Consents {
		consent, at := signed.Consent, signed.Consent.Owner
		must.Hold(at > last, "the consents are not in order, or one comes twice")
		must.Hold(consent.Proposal == proposed && at < int64(len(proposal.Owners)), "a consent is for another proposal")
		owner := proposal.Owners[at]
		must.Hold(crypto.ValueDigest(signed.Bundle) == owner.Account, "a consent is not signed by %s", owner.Name)
		crypto.Verify(signed.Bundle, "consent", proposal.Network, crypto.ValueDigest(consent), signed.Signature)
		for _, part := range consent.Parts {
			fits := part.SizeBytes == crypto.SealedBytes(due[at])
			must.Hold(fits, "the shares of %s have another size than the plan takes", owner.Name)
		}
		last = at
	}
	return plan
}

// ownerKeys has the wrap of each assignment. With a malformed one, a member has computed nothing.
func (e *exam) ownerKeys() (found []values.OwnerKeys) {
	for _, record := range e.Rounds {
		for _, order := range lists.Map(record.Assignments, crypto.BodyOf[values.Assignment]) {
			keys, err := values.Decode[values.OwnerKeys](order.Wrap)
			if err != nil {
				return nil
			}
			found = append(found, keys)
		}
	}
	return found
}

func (e *exam) ownersLines() []string {
	if e.gathering == nil {
		return nil
	}
	proposal, wraps := e.gathering.Proposal, e.ownerKeys()
	states := slices.Repeat([]string{"owner_absent"}, len(proposal.Owners))
	for at, signed := range e.gathering.Consents {
		lacks := func(keys values.OwnerKeys) bool { return at >= len(keys.Owners) || len(keys.Owners[at]) == 0 }
		gave := len(wraps) > 0 && !slices.ContainsFunc(wraps, lacks)
		states[signed.Consent.Owner] = cmp.Or(when(gave, "owner_gave"), "owner_signed")
	}
	proposer, each := "", []string{}
	for at, owner := range proposal.Owners {
		proposer += when(owner.Account == proposal.Proposer, owner.Name+", ")
		each = append(each, carried(states[at], "name", owner.Name, "key", first(16, owner.Account)))
	}
	head := carried("owners", "count", len(each), "least", proposal.Least, "name", proposer, "key", first(16, proposal.Proposer))
	return slices.Concat([]string{head}, each, []string{carried("owners_named")})
}
