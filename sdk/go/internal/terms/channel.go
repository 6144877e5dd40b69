package terms

import (
	"bytes"

	"quorate/internal/crypto"
	"quorate/internal/must"
	"quorate/values"
)

// Funding reads the event that funds a job. That of a channel gets the form of an escrow, and needs CheckChannel.
func Funding(event []byte, agreed *values.Agreement) values.EscrowOpened {
	if len(agreed.Channel) == 0 {
		return must.Get(values.Decode[values.EscrowOpened](event))
	}
	opened := must.Get(values.Decode[values.ChannelOpened](event))
	return values.EscrowOpened{
		Network: opened.Network, Agreement: crypto.ValueDigest(agreed), Job: agreed.Job, Height: opened.Height, TimeMs: opened.TimeMs,
	}
}

// CheckChannel checks that the requester opened this channel for this node and the one provider of the job.
func CheckChannel(event []byte, job *values.Job, agreed *values.Agreement, roster values.Roster) {
	opened := must.Get(values.Decode[values.ChannelOpened](event))
	must.Hold(opened.Network == agreed.Network && bytes.Equal(opened.Channel[:], agreed.Channel), "the channel is not the agreed one")
	forPayee := len(roster.Entries) == 1 && roster.Entries[0].Provider == opened.Payee
	must.Hold(forPayee && opened.Payer == agreed.Requester && opened.Node == agreed.Node, "the channel is between other parties")
	must.Hold(Method(agreed.Proof).Places() == 1 && job.Core.Call == nil, "a channel pays only for a job of one provider")
	must.Hold(!Above(SpendAtMost(agreed), opened.AmountMicro), "the channel holds less than the job may cost")
}
