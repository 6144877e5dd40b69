package receipt

import (
	"bytes"
	"fmt"
	"slices"

	"quorate/internal/attestation"
	"quorate/internal/crypto"
	"quorate/internal/lists"
	"quorate/internal/must"
	"quorate/values"
)

// checkEvidence mirrors receipt/enclaves.py. First comes the evidence for each wrapped key, then that for each opening.
func (e *exam) checkEvidence() {
	if !e.agreed.Attested {
		must.Hold(len(e.Evidence) == 0, "it has evidence that nothing checks")
		return
	}
	var openings []values.Opening
	for _, record := range e.Rounds {
		openings = append(openings, record.Openings...)
	}
	due := slices.Concat(e.wrapped, lists.Map(openings, func(opening values.Opening) id { return opening.Member }))
	shown := lists.Map(e.Evidence, func(found values.MemberEvidence) id { return found.Member })
	must.Hold(slices.Equal(shown, due), "the evidence is not that of the wraps and the openings")
	keys := map[id][]byte{}
	for _, first := range e.Evidence[:len(e.wrapped)] {
		must.Hold(len(first.Nonce) > 0, "a key was wrapped without evidence for a nonce")
		keys[first.Member] = first.Key
	}
	for at, final := range e.Evidence[len(e.wrapped):] {
		key, known := keys[final.Member]
		must.Hold(known && bytes.Equal(final.Key, key), "final evidence is of another enclave than the first")
		must.Hold(final.Claim != nil, "final evidence vouches for no claim")
		vouched, named := *final.Claim, crypto.ValueDigest(final)
		vouched.Evidence = named[:]
		must.Hold(values.Equal(vouched, openings[at].Body), "final evidence vouches for another claim")
	}
	e.roots = sortedSet(lists.Map(e.Evidence, e.rootLine))
}

// rootLine verifies one evidence at the time that the job states, and says for the trust list what it rests on.
func (e *exam) rootLine(found values.MemberEvidence) string {
	core, domain, said := &e.job.Core, "enclave nonce", found.Nonce
	must.Hold(found.Agreement == e.opened.Agreement, "evidence is of another agreement")
	must.Hold((len(found.Nonce) == 0) != (found.Claim == nil), "evidence answers either a nonce or a claim")
	if found.Claim != nil {
		domain, said = "enclave claim", values.Encode(*found.Claim)
	}
	measured := attestation.Verify(found.Attestation, core.Demands.Allow, core.StartedMs)
	bound := slices.Concat(
		crypto.Derive(domain, found.Agreement[:], found.Member[:], said),
		crypto.Derive("enclave key", found.Key)[:4],
		crypto.Derive("enclave binding", found.Key, core.Program.Digest[:])[:28],
	)
	must.Hold(bytes.Equal(measured.ReportData, bound), "evidence binds another nonce, claim, key or program")
	must.Hold(bytes.Equal(measured.Measurement, core.Demands.EnclaveCode), "an enclave was started with other code")
	return carried("root", "name", measured.Root, "key", first(16, measured.RootKey), "code", fmt.Sprintf("%.8x", measured.Measurement))
}
