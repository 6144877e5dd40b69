package receipt

import (
	"maps"
	"slices"

	"quorate/internal/crypto"
	"quorate/internal/lists"
	"quorate/internal/must"
	"quorate/internal/terms"
	"quorate/values"
)

func (e *exam) checkForm() {
	must.OK(values.Spoken(e.Genesis.Version))
	must.OK(values.Check(*e.Receipt))
	must.Hold(lists.Rising(lists.Map(e.Stamps, crypto.ValueDigest), id.Compare), "its stamps are not a sorted set")
	must.Hold(lists.Rising(lists.Map(e.Bundles, crypto.ValueDigest), id.Compare), "its key bundles are not a sorted set")
	for at, record := range e.Rounds {
		must.Hold(record.Round == int64(at+1), "its rounds are not numbered from 1 on")
	}
}

func (e *exam) checkNetwork() {
	e.network = crypto.ValueDigest(e.Genesis)
	pinned := e.pins.Network
	must.Hold(pinned == id{} || pinned == e.network, "it is of network %s, not of %s", e.network, pinned)
}

func (e *exam) checkKeys() {
	for _, bundle := range e.Bundles {
		must.Hold(slices.Contains(e.Genesis.Suites, bundle.Suite), "the network refuses %s", bundle.Suite)
		crypto.CheckBundle(bundle)
	}
	e.verifier = crypto.NewVerifier(e.network, e.Bundles, e.Stamps)
	keys := e.verifier.Keys
	if e.Replaced != nil { // step 7 proves the event
		event := must.Get(values.Decode[values.KeysReplaced](e.Replaced.Event))
		if later, isShown := keys[crypto.ValueDigest(event.Bundle)]; isShown {
			delete(keys, crypto.ValueDigest(later))
			keys[event.Account] = later
		}
	}
	must.Hold(len(keys) == len(e.Bundles), "one signer has two key bundles")
	signers, shown := lists.Map(e.signed(), signerOf), slices.Collect(maps.Keys(keys))
	must.Hold(maps.Equal(lists.Set(signers), lists.Set(shown)), "a key bundle is missing, or signs nothing")
}

func (e *exam) checkSignatures() {
	used := map[id]bool{}
	for _, signed := range e.signed() {
		e.verifier.Check(signed)
		used[signed.Stamp] = true
	}
	must.Hold(len(used) == len(e.Stamps), "a stamp signs nothing")
}

func (e *exam) checkJob() {
	e.job = crypto.BodyOf[values.Job](e.Job)
	core := &e.job.Core
	must.Hold(e.Job.Signer == core.Requester, "the job is not signed by its requester")
	must.Hold(core.Network == e.network, "the job is for another network")
	terms.CheckCaps(&e.job, e.Genesis.Caps)
	must.Hold(len(core.Demands.LaunchMeasurements) == 0, "this SDK cannot check a job for enclave hardware: use quorate verify")
	terms.KindOf(core.Program)
	if core.Private() {
		crypto.VerifyOwnership(&e.job)
	}
	isProved := core.Proof.Method == "stark"
	must.Hold(isProved || e.Proved == nil, "it shows a statement that nothing checks")
	switch tier := terms.TierOf(core); tier.Name {
	case "none", "sealed", "padded", "split":
		must.Hold(isProved || len(e.Program) == 0, "it shows a program that nothing checks")
	case "enclave", "split,enclave":
		must.Hold(len(e.Program) == 0, "it shows a program that nothing checks")
		must.Hold(terms.KindOf(core.Program).RunsInEnclave && len(core.Data) == 0, "this job cannot run in an enclave")
		must.Hold(slices.Contains(core.Demands.Allow, tier.Enclave), "the job does not allow %s", tier.Enclave)
		must.Hold(len(core.Demands.EnclaveCode) > 0, "the job does not name the code of its enclave")
	case "shares":
		e.checkSession()
	default:
		must.Hold(false, "this SDK cannot check privacy tier %s", tier.Name)
	}
}

func (e *exam) checkAgreement() {
	e.agreed = terms.ReadAgreement(e.Agreement, &e.job, &e.Genesis)
	e.method = terms.Method(e.agreed.Proof)
}

func (e *exam) checkRoster() {
	e.opened = terms.Funding(e.Escrow.Event, e.agreed)
	terms.CheckRoster(&e.job, e.agreed, e.Roster)
	if e.method.IsCheck() {
		e.check = terms.NewCheck(&e.job.Core, e.Roster)
	}
	founders, listed := crypto.Founders(&e.Genesis), map[id]id{}
	for _, entry := range e.Roster.Entries {
		was, founder := founders[entry.Provider]
		same := entry.Operator == was.Operator && entry.Neighbourhood == was.Neighbourhood
		must.Hold(!founder || same, "the roster names another operator than the genesis")
		listed[entry.Provider] = entry.Offer
	}
	e.offers = map[id]values.Offer{}
	for _, signed := range e.Offers {
		who, core := signed.Signer, &e.job.Core
		must.Hold(listed[who] == crypto.Digest("offer", signed.Body), "the offer of %.16s is not that in the roster", who)
		e.offers[who] = terms.ReadOffer(signed, e.verifier.Keys[who], core, e.agreed)
		prices := terms.PricesFor(core, e.offers[who])
		dear := terms.Above(terms.PriceAtMost(prices, &e.job), e.agreed.PriceMaxMicro)
		must.Hold(!dear && prices.AttemptMicro <= e.agreed.AttemptMaxMicro, "%.16s asks for more than was agreed", who)
	}
	must.Hold(len(e.offers) == len(e.Offers), "two offers of one provider")
	if e.opened.Panel != nil {
		e.checkPanel(e.opened.Panel)
		return
	}
	must.Hold(crypto.ValueDigest(e.Roster) == e.agreed.Roster, "the roster is not the one of the agreement")
	rounds, reserves, operators := e.agreed.Rounds, e.agreed.Reserves, terms.Operators(e.Roster)
	must.Hold(rounds <= min(terms.RoundsMax, operators/e.method.Replicas), "%d rounds, %d operators", rounds, operators)
	must.Hold(reserves <= operators-rounds*e.method.Replicas, "%d reserves, %d operators", reserves, operators)
}

func (e *exam) checkpointOf(proven *values.Proven) values.Checkpoint {
	return e.pins.requireOneLog(e.lineage.Prove(proven, &e.Genesis, e.verifier))
}

// checkLaterKeys checks that the ledger gave the keys that signed the job to its requester, before the escrow.
func (e *exam) checkLaterKeys() {
	e.checkpointOf(e.Replaced)
	event, requester := must.Get(values.Decode[values.KeysReplaced](e.Replaced.Event)), e.job.Core.Requester
	isShown := crypto.ValueDigest(event.Bundle) == crypto.ValueDigest(e.verifier.Keys[requester])
	must.Hold(event.Network == e.network && event.Account == requester && isShown, "it shows a replacement of other keys")
	isEarly := e.hasChannel() || event.Height < e.opened.Height
	must.Hold(isEarly, "the keys that signed the job did not hold yet when the escrow was opened")
}

func (e *exam) checkEscrow() {
	e.lineage = crypto.NewLineage(&e.Genesis, e.Handovers)
	e.escrowPoint = e.checkpointOf(&e.Escrow)
	opened := &e.opened
	terms.CheckEscrow(opened, e.agreed)
	if e.hasChannel() {
		terms.CheckChannel(e.Escrow.Event, &e.job, e.agreed, e.Roster)
	} else {
		spend := terms.Sum(opened.EscrowMicro, -e.agreed.BondMicro, -e.deposit())
		must.Hold(spend.Cmp(terms.SpendAtMost(e.agreed)) == 0, "the escrow holds another sum than the agreement asks for")
		// Only an escrow comes after these. A channel may have been opened under an earlier protocol.
		for _, signed := range append([]values.Signed{e.Job, e.Agreement}, e.Offers...) {
			must.OK(values.DecodeAs(signed.Body, values.Nouns[signed.Noun](), e.escrowPoint.Protocol))
		}
	}
	must.Hold(e.check == nil || e.escrowPoint.Protocol >= terms.CheckProtocol, "a check before its protocol")
	if needed := e.escrowPoint.Era; len(e.Handovers) > 0 {
		for _, proven := range e.furtherEvents() {
			needed = max(needed, must.Get(values.Decode[values.Checkpoint](proven.Checkpoints[0].Body)).Era)
		}
		must.Hold(int64(len(e.Handovers)) == needed, "its checkpoints need %d handover(s)", needed)
	}
	if e.Replaced != nil {
		e.checkLaterKeys()
	}
	if e.Confirmers != nil {
		must.Hold(e.check != nil, "it has a draw of confirmers, but its proof has none")
		e.checkpointOf(e.Confirmers)
		e.check.Drawn = new(must.Get(values.Decode[values.ConfirmersDrawn](e.Confirmers.Event)))
		must.Hold(e.isOurs(e.check.Drawn.Network, e.check.Drawn.Agreement), "the draw of confirmers is of another agreement")
	}
	early := opened.Height <= e.escrowPoint.Height && opened.TimeMs <= e.escrowPoint.TimeMs
	must.Hold(early, "the escrow is dated after its checkpoint")
	must.Hold(opened.TimeMs < min(e.job.Core.ExpiresMs, e.agreed.SettleByMs), "the escrow was opened too late")
	for _, signed := range e.Offers {
		isUsable := terms.UsableUntilMs(e.offers[signed.Signer], e.agreed) > opened.TimeMs
		must.Hold(isUsable, "the offer of %.16s had expired", signed.Signer)
	}
}
