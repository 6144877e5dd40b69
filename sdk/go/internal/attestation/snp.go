// Package attestation verifies a report of AMD SEV-SNP, or of a simulated enclave: only the root differs. It mirrors
// src/quorate/attestation. A refusal ends the chain of the package must.
package attestation

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/sha512"
	"encoding/binary"
	"math/big"
	"slices"

	"quorate/fault"
	"quorate/internal/must"
	"quorate/values"
)

const (
	Simulated = "sim-enclave"

	reportBytes, signedEnd, amd = 0x4a0, 0x2a0, "2b060104019c7801"
)

// place has the last arc of an extension that names a version of firmware, and its byte in the report.
type place struct {
	arc string
	at  int
}

var (
	usualPlaces = []place{{"01", 0x180}, {"02", 0x181}, {"03", 0x186}, {"08", 0x187}}
	turinPlaces = []place{{"09", 0x180}, {"01", 0x181}, {"02", 0x182}, {"03", 0x183}, {"08", 0x187}}
)

// Measured is what genuine evidence says.
type Measured struct {
	Root, RootKey           string
	Measurement, ReportData []byte
}

// Verify accepts only the weaknesses that allow names.
func Verify(evidence values.Attestation, allow []string, nowMs int64) Measured {
	if evidence.Family == "amd-snp" {
		return verifySNP(evidence, allow, nowMs, values.Words().Roots.Amd)
	}
	must.Be(evidence.Family == Simulated, fault.EvidenceRefused, "", "evidence of %s cannot be checked here", evidence.Family)
	must.Be(slices.Contains(allow, Simulated), fault.SimulatedEvidence, "", "the enclave is SIMULATED")
	report, marked := bytes.CutPrefix(evidence.Report, []byte("SIMTEE01"))
	must.Be(marked, fault.MalformedEvidence, "", "the report lacks its magic")
	evidence.Report = report
	return verifySNP(evidence, allow, nowMs, values.Words().Roots.Simulated)
}

func verifySNP(evidence values.Attestation, allow []string, nowMs int64, roots Roots) Measured {
	report := evidence.Report
	number := func(at int) uint32 { return binary.LittleEndian.Uint32(report[at:]) }
	must.Be(len(report) == reportBytes, fault.MalformedEvidence, "", "the report has %d bytes", len(report))
	must.Be(!isZero(report[signedEnd:]), fault.MaskedChip, "", "the report is not signed")
	chain := chainOf(evidence.Certificates, roots)
	leaf, rootKey, places := chain[0], chain[2].fingerprint(), usualPlaces
	checkSignature(report, leaf)
	must.Be(2 <= number(0) && number(0) <= 5 && number(0x34) == 1, fault.MalformedEvidence, "", "the report is of an unknown version")
	checkChip(report, leaf)
	if roots[rootKey] == "AMD ARK-Turin" {
		places = turinPlaces
	}
	for _, part := range places {
		certified, has := leaf.extensions[amd+"03"+part.arc]
		fits := has && read(certified).number() == int(report[part.at])
		must.Be(fits, fault.ForeignChain, "", "the certificate is for other firmware than the report")
	}
	for _, link := range chain {
		must.Be(link.holdsAt(nowMs), fault.ExpiredEvidence, "", "a certificate was not valid")
	}
	if len(evidence.Collateral) > 0 {
		checkRevocations(evidence.Collateral, chain[2], chain[1], nowMs)
	}
	must.Be(number(8)&(1<<18) == 0, fault.UnsafeEnclave, "", "a migration agent may copy the enclave's memory")
	must.Be(number(0x30) <= 3, fault.UnsafeEnclave, "", "the host asked for this report, not the enclave")
	must.Be(number(8)&(1<<19) == 0 || slices.Contains(allow, "debug"), fault.DebugEnclave, "", "the enclave is in debug mode")
	return Measured{roots[rootKey], rootKey, report[0x90:0xc0], report[0x50:0x90]}
}

func isZero(data []byte) bool { return bytes.Count(data, []byte{0}) == len(data) }

func checkSignature(report []byte, leaf certificate) {
	number := func(at int) *big.Int {
		digits := slices.Clone(report[at : at+72])
		slices.Reverse(digits)
		return new(big.Int).SetBytes(digits)
	}
	key, err := ecdsa.ParseUncompressedPublicKey(elliptic.P384(), leaf.keyPart(p384Key))
	hash := sha512.Sum384(report[:signedEnd])
	fits := err == nil && isZero(report[signedEnd+144:]) && ecdsa.Verify(key, hash[:], number(signedEnd), number(signedEnd+72))
	must.Be(fits, fault.AlteredEvidence, "", "the signature of the report does not fit")
}

func checkChip(report []byte, leaf certificate) {
	kind, chip, named := report[0x48]>>2&7, report[0x1a0:0x1e0], leaf.extensions[amd+"04"]
	if cloud := leaf.extensions[amd+"05"]; kind == 1 && len(cloud) > 0 {
		read(cloud)
		return
	}
	must.Be(kind != 0 || !isZero(chip), fault.MaskedChip, "", "the host has masked the id of the chip")
	if len(named) == 10 || len(named) == 66 {
		named = read(named).content(tagOctets)
	}
	rest, fits := bytes.CutPrefix(chip, named)
	must.Be(kind == 0 && fits && isZero(rest), fault.ForeignChain, "", "the certificate is for another chip than the report")
}
