package receipt

import (
	"bytes"

	"quorate/internal/crypto"
	"quorate/internal/must"
	"quorate/internal/terms"
	"quorate/values"
)

func (e *exam) hasChannel() bool { return len(e.agreed.Channel) > 0 }

// checkVoucher is step 12 for a job that a channel paid. Only a delivered result has a price that the receipt can show.
func (e *exam) checkVoucher() {
	must.Hold(e.Settlement == nil, "a channel pays for the job, and the ledger has settled it too")
	if e.Voucher == nil {
		return
	}
	voucher, opened := crypto.BodyOf[values.Voucher](*e.Voucher), must.Get(values.Decode[values.ChannelOpened](e.Escrow.Event))
	must.Hold(e.Voucher.Signer == opened.Node, "the voucher is not signed by the node that the channel names")
	named := voucher.Network == e.network && voucher.Channel == opened.Channel && bytes.Equal(voucher.Agreement, e.opened.Agreement[:])
	must.Hold(named, "the voucher is of another channel or job")
	must.Hold(voucher.PartMicro <= voucher.PaidMicro && voucher.PaidMicro <= opened.AmountMicro, "the voucher is above its channel")
	var used *terms.Usage
	if len(e.Deliveries) > 0 {
		used = e.billed(e.Rounds[len(e.Rounds)-1].Openings)
	}
	due := e.dues(e.members, used)[0].AmountMicro
	if used == nil && e.offers[e.members[0]].Protocol >= 10 {
		// An unfinished run is paid for its use, which the receipt does not show.
		due = max(due, e.agreed.PriceMaxMicro)
	}
	must.Hold(voucher.PartMicro <= due, "the voucher pays more than was agreed")
	e.vouched = used == nil || voucher.PartMicro == due
}
