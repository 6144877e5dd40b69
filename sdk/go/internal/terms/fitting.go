package terms

import (
	"slices"

	"quorate/fault"
	"quorate/internal/crypto"
	"quorate/internal/lists"
	"quorate/internal/must"
	"quorate/values"
)

const (
	OwnSequencer = "own-sequencer"
	OnRay        = "runs-on:ray"

	dataBlockBytes, dataTagBytes = 256 << 10, 16
)

// The classes of devices that are too small for each tier of WebAssembly.
var tooSmall = map[string][]string{"light": {"Minimal"}, "full": {"Minimal", "Community"}}

func TierOf(core *values.JobCore) values.Tier {
	tiers := lists.Filter(values.Words().Tiers, func(tier values.Tier) bool {
		return tier.Level == core.PrivacyLevel && slices.Equal(tier.Privacy, core.Privacy)
	})
	must.Be(len(tiers) > 0, fault.PolicyRefused, "privacy", "privacy tier %v is not available here", core.Privacy)
	return tiers[0]
}

func KindOf(program values.Program) values.ProgramKind {
	kinds := lists.Filter(values.Words().Kinds, func(kind values.ProgramKind) bool {
		return kind.Word == program.Kind && slices.Contains(kind.Profiles, program.Profile)
	})
	must.Be(len(kinds) > 0, fault.InvalidField, "kind", "no %q of profile %s runs here", program.Kind, program.Profile)
	return kinds[0]
}

func PostQuantum(bundle values.KeyBundle) bool { return len(bundle.MlDsa) > 0 }

// CheckCaps refuses a job that asks for more than its network allows.
func CheckCaps(job *values.Job, caps values.Caps) {
	within := func(kind fault.Kind, field string, asked, most int64) {
		if asked > most {
			must.OK(kind.In(field, "%d", asked).WithLimit("%d, the cap of this network", most).WithFix("lower it"))
		}
	}
	core := &job.Core
	within(fault.AboveCap, "memory_bytes", core.Limits.MemoryBytes, caps.Limits.MemoryBytes)
	within(fault.AboveCap, "fuel", core.Limits.Fuel, caps.Limits.Fuel)
	within(fault.AboveCap, "run_ms", core.Limits.RunMs, caps.Limits.RunMs)
	within(fault.AboveCap, "output_bytes", core.Limits.OutputBytes, caps.Limits.OutputBytes)
	within(fault.AboveCap, "replicas", core.Proof.Replicas, caps.Replicas)
	within(fault.TooLarge, "program", core.Program.SizeBytes, caps.ProgramBytes)
	within(fault.TooLarge, "input", job.InputBytes, caps.InputBytes)
	must.Be(core.Program.SizeBytes > 0, fault.InvalidField, "program", "empty")
}

// ReadAgreement checks that the agreement is of this job, on its terms, and on the ledger of this network. The caller
// verifies the signature.
func ReadAgreement(signed values.Signed, job *values.Job, genesis *values.Genesis) *values.Agreement {
	agreed, core := crypto.BodyOf[values.Agreement](signed), &job.Core
	must.Hold(signed.Signer == core.Node, "the agreement is not signed by the node that the job names")
	parties := agreed.Network == core.Network && agreed.Requester == core.Requester && agreed.Node == core.Node
	must.Hold(parties && agreed.Job == crypto.ValueDigest(job), "the agreement is of another job")
	must.Hold(agreed.Proof == Agreed(core.Proof, genesis), "the agreement has another proof than the job and its network")
	must.Hold(agreed.Timeouts == core.Timeouts, "the agreement has other clocks than the job")
	must.Hold(agreed.BondMicro == genesis.BondMicro, "the bond is not that of the network")
	must.Hold(!Above(SpendAtMost(&agreed), core.BudgetMicro), "the agreement may cost more than the budget of the job")
	trust := crypto.TrustOf(genesis)
	same := agreed.LedgerTrust.Kind == trust.Kind && slices.Equal(agreed.LedgerTrust.Signers, trust.Signers)
	must.Hold(same, "the agreement trusts a ledger that is not of this network")
	own := slices.Contains(trust.Signers, core.Requester) || slices.Contains(trust.Signers, core.Node)
	must.Hold(!own || slices.Contains(core.Demands.Allow, OwnSequencer), "the requester's side orders the ledger itself")
	return &agreed
}

// CheckRoster checks that agreement and roster keep to the job's tier and its choice of operators.
func CheckRoster(job *values.Job, agreed *values.Agreement, roster values.Roster) {
	must.Hold(roster.Network == agreed.Network, "the roster is of another network")
	must.Hold(len(roster.Entries) > 0, "the roster is empty")
	must.Hold(lists.Rising(Providers(roster.Entries), values.Digest.Compare), "the roster is not sorted, or names one twice")
	requireTermsOfCheck(&job.Core, agreed, roster)
	tier, demands := TierOf(&job.Core), job.Core.Demands
	joint, homes := tier.Results > 1, map[string]string{}
	asTier := agreed.Results == tier.Results && agreed.ByNeighbourhood == joint && agreed.Attested == (tier.Enclave != "")
	must.Hold(agreed.Proof.Method != "attestation" || agreed.Attested, "the proof needs an enclave, and the job has none")
	must.Hold(asTier, "the agreement draws or delivers otherwise than the privacy tier")
	for _, entry := range roster.Entries {
		named := len(demands.Operators) == 0 || slices.Contains(demands.Operators, entry.Operator)
		must.Hold(named && !slices.Contains(demands.Shunned, entry.Operator), "the job excludes operator %q", entry.Operator)
		home, seen := homes[entry.Operator]
		must.Hold(!joint || !seen || home == entry.Neighbourhood, "the roster puts an operator into two neighbourhoods")
		homes[entry.Operator] = entry.Neighbourhood
	}
	if !joint {
		must.Hold(len(job.Parts) == 0, "the input has %d parts", len(job.Parts))
		return
	}
	must.Hold(int64(len(job.Parts)) == agreed.Proof.Replicas, "the input has %d parts", len(job.Parts))
	must.Hold(agreed.Rounds == 1 && agreed.Reserves == 0, "members that compute together have one round and no reserves")
	must.Hold(Neighbourhoods(roster) >= agreed.Proof.Replicas, "the roster has too few neighbourhoods")
}

func capabilities(program values.Program) []string {
	which := program.Profile
	switch program.Kind {
	case "runtime":
		which = program.Digest.String()[:16]
	case "container", "pinned_container", "function", "native":
		which = program.Entry
	case "bytecode":
		which = "contract"
	}
	needed := []string{program.Kind + ":" + which}
	if program.WasmTier != "none" {
		needed = append(needed, "tier:"+program.WasmTier)
	}
	if len(program.Dependencies) > 0 {
		needed = append(needed, "wasm:linked")
	}
	if program.NeedsSecondEngine {
		needed = append(needed, "wasm:engine-2")
	}
	return needed
}

// servesTier knows that a simulated enclave needs a gateway, and earns no premium.
func servesTier(core *values.JobCore, offer *values.Offer) bool {
	family := TierOf(core).Enclave
	if family == "" {
		return !core.Private() || len(offer.SealKey) > 0
	}
	dear := slices.ContainsFunc(offer.Tiers, func(tier values.TierPrice) bool { return tier.Name == "enclave" && tier.PerMille > 1000 })
	return offer.Enclave != nil && offer.Enclave.Family == family && !slices.Contains(tooSmall["full"], offer.DeviceClass) && !dear
}

// ReadOffer checks that the offer is its signer's, and fits job and agreement. The caller verifies the signature.
func ReadOffer(signed values.Signed, keys values.KeyBundle, core *values.JobCore, agreed *values.Agreement) values.Offer {
	offer := crypto.BodyOf[values.Offer](signed)
	fits := func(holds bool, field string) {
		must.Be(holds, fault.PolicyRefused, field, "the offer of %.16s does not fit the job", signed.Signer)
	}
	fits(offer.Network == core.Network && offer.Provider == signed.Signer, "offer")
	engine, isVotedOn := offer.Engine, core.Program.Profile == "repeatable"
	function := FunctionFor(core.Program, offer)
	if KindOf(core.Program).AnyEngine || function != nil && !isVotedOn {
		engine = ""
	} else if function != nil {
		engine = "build " + function.Build.String()[:48] // two builds never vote together
		fits(function.Exact, "program")
	}
	fits(function != nil || core.Program.Kind != "function", "program")
	fits(agreed.Engine == engine, "engine")
	fits(!slices.Contains(tooSmall[core.Program.WasmTier], offer.DeviceClass), "program")
	fits(lists.Within(capabilities(core.Program), offer.Capabilities), "program")
	fits(core.Limits.MemoryBytes <= offer.MemoryBytesMax && core.Limits.Fuel <= offer.FuelMax, "limits")
	asked, stored := core.Resources, int64(0)
	for _, use := range core.Data {
		stored += use.SizeBytes + dataTagBytes*((use.SizeBytes+dataBlockBytes-1)/dataBlockBytes)
	}
	fits(asked.CpuCores <= offer.CpuCores && max(asked.StorageBytes, stored) <= offer.StorageBytes, "resources")
	fits(asked.BandwidthBytesPerS <= offer.BandwidthBytesPerS && asked.GpuUnits <= offer.GpuUnits, "resources")
	disk := "disk:container"
	if core.Program.Kind == "native" {
		disk = "disk:native"
	}
	fits(core.ScratchBytes == 0 || slices.Contains(offer.Capabilities, disk), "resources")
	fits(core.Segment == 0 || offer.Protocol >= 14, "segment")
	fits(len(core.Regions) == 0 || slices.Contains(core.Regions, offer.Region), "regions")
	tiers := lists.Map(offer.Tiers, func(tier values.TierPrice) string { return tier.Name })
	fits(lists.Within(core.Privacy, tiers) && servesTier(core, &offer), "privacy")
	fits(lists.Within(core.Demands.JailLayersMin, offer.Isolation), "jail_layers_min")
	code := core.Demands.EnclaveCode
	fits(len(code) == 0 || offer.Enclave != nil && slices.Equal(code, offer.Enclave.Measurement), "enclave_code")
	fits(!core.Demands.NoRay || !slices.Contains(offer.Capabilities, OnRay), "no_ray")
	fits(lists.Within(offer.Simulated, core.Demands.Allow), "allow")
	fits(!core.Demands.RequirePostQuantum || PostQuantum(keys), "require_post_quantum")
	return offer
}
