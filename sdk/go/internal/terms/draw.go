package terms

import (
	"math/big"
	"slices"

	"quorate/internal/crypto"
	"quorate/internal/lists"
	"quorate/internal/must"
	"quorate/values"
)

const pickBytes = 32

func Providers(entries []values.RosterEntry) []values.Digest {
	return lists.Map(entries, func(entry values.RosterEntry) values.Digest { return entry.Provider })
}

func OperatorOf(entry values.RosterEntry) string { return entry.Operator }

func neighbourhoodOf(entry values.RosterEntry) string { return entry.Neighbourhood }

func Operators(roster values.Roster) int64 { return int64(len(firsts(roster.Entries, OperatorOf))) }

func Neighbourhoods(roster values.Roster) int64 {
	return int64(len(firsts(roster.Entries, neighbourhoodOf)))
}

func firsts(entries []values.RosterEntry, group func(values.RosterEntry) string) (kept []values.RosterEntry) {
	seen := map[string]bool{}
	for _, entry := range entries {
		if !seen[group(entry)] {
			seen[group(entry)], kept = true, append(kept, entry)
		}
	}
	return kept
}

func drawOrder(roster values.Roster, seed []byte) (order []values.RosterEntry) {
	weights := lists.Map(roster.Entries, func(entry values.RosterEntry) int64 { return entry.Weight })
	total := Sum(weights...)
	for pick := range slices.Chunk(crypto.XOF("draw-stream", pickBytes*len(weights), seed), pickBytes) {
		number, at := new(big.Int).Mod(new(big.Int).SetBytes(pick), total).Int64(), 0
		for ; number >= weights[at]; at++ {
			number -= weights[at]
		}
		total.Sub(total, big.NewInt(weights[at]))
		order, weights[at] = append(order, roster.Entries[at]), 0
	}
	return order
}

// Members are those who may be asked, in the order of the draw. The caller has checked rounds and reserves.
func Members(roster values.Roster, agreed *values.Agreement, opened *values.EscrowOpened) []values.RosterEntry {
	order := drawOrder(roster, crypto.Derive("draw", opened.Agreement[:], opened.Beacon[:]))
	if Method(agreed.Proof).IsCheck() {
		return lists.Filter(order, canBeAsked)
	}
	if agreed.ByNeighbourhood {
		order = firsts(order, neighbourhoodOf)
	}
	order = firsts(order, OperatorOf)
	return order[:min(int64(len(order)), agreed.Rounds*Method(agreed.Proof).Places()+agreed.Reserves)]
}

// CheckEscrow checks that the ledger has opened the escrow for this agreement.
func CheckEscrow(opened *values.EscrowOpened, agreed *values.Agreement) {
	named := opened.Network == agreed.Network && opened.Job == agreed.Job
	must.Hold(named && opened.Agreement == crypto.ValueDigest(agreed), "the escrow is of another agreement")
}

// CheckDraw verifies who was drawn for a job, without believing the node (src/quorate/client/checks/draw_verifier.py). It returns the
// digest of the agreement, and the offers of the members who may get the input key.
func CheckDraw(genesis *values.Genesis, job *values.Job, answer *values.Draws) (values.Digest, []values.Offer) {
	must.Hold(len(answer.Draws) == 1, "a draw that was not asked for")
	draw, verifier := answer.Draws[0], crypto.NewVerifier(crypto.ValueDigest(genesis), answer.Bundles, answer.Stamps)
	verifier.Check(draw.Agreement)
	agreed := ReadAgreement(draw.Agreement, job, genesis)
	crypto.NewLineage(genesis, answer.Handovers).Prove(&draw.Escrow, genesis, verifier)
	opened := Funding(draw.Escrow.Event, agreed)
	CheckEscrow(&opened, agreed)
	roster, found := crypto.ByDigest(answer.Rosters)[agreed.Roster]
	must.Hold(found, "the roster is not the one of the agreement")
	CheckRoster(job, agreed, roster)
	if len(agreed.Channel) > 0 {
		CheckChannel(draw.Escrow.Event, job, agreed, roster)
		named := len(job.Core.Demands.Operators) + len(job.Core.Demands.Shunned)
		must.Hold(named == 0, "a channel does not prove who runs its provider")
	}
	must.Hold(!agreed.Attested, "this SDK wraps no key for an enclave")
	places, operators := Method(agreed.Proof).Places(), Operators(roster)
	few := agreed.Rounds <= min(RoundsMax, operators/places) && agreed.Reserves <= min(places, operators-agreed.Rounds*places)
	must.Hold(few, "%d rounds and %d reserves are more than the roster allows", agreed.Rounds, agreed.Reserves)
	offers := map[values.Digest]values.Signed{}
	for _, signed := range answer.Offers {
		offers[crypto.Digest("offer", signed.Body)] = signed
	}
	return opened.Agreement, lists.Map(Members(roster, agreed, &opened), func(entry values.RosterEntry) values.Offer {
		signed, keys := offers[entry.Offer], verifier.Keys[entry.Provider]
		must.Hold(signed.Signer == entry.Provider, "no offer signed by member %.8s", entry.Provider)
		verifier.Check(signed)
		must.Hold(slices.Contains(genesis.Suites, keys.Suite), "member %.8s signs with %s", entry.Provider, keys.Suite)
		offer := ReadOffer(signed, keys, &job.Core, agreed)
		must.Hold(UsableUntilMs(offer, agreed) >= opened.TimeMs, "the offer of member %.8s had expired", entry.Provider)
		return offer
	})
}
