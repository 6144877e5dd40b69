"""The exact sentences in receipts, verdicts and logs, which verification compares character by character.

This table serves protocols 9 to 14; the sentences about a handover were added in protocol 11. Never change an entry:
every receipt that has it would become invalid. To display different wording, use `model/sentences/sentence_wording.py`.
`scripts/sdk_types.py` copies this table into the SDKs.
"""

SENTENCES = {
    # A verdict, which the ledger hashes
    "rule_trust": "trust: 1 signed claim",
    "rule_spot": "spot: 1 claim, 1 in {one_in} compared with a known answer",
    "rule_rerun": "rerun: 1 claim, 1 in {one_in} re-executed",
    "rule_quorum": "quorum: {threshold} of {replicas} equal claims",
    "rule_confirm": "confirm: {replicas} or more equal claims, in a drawn order or of a majority",
    "rule_attestation": "attestation: 1 claim with the evidence of its enclave",
    "rule_stark": "stark: 1 claim with a proof of its run",
    "rule_own": "own: 1 run on the requester's own node",
    "no_outcome": "no outcome reached the threshold",
    # The trust assumptions in a job's receipt
    "sequencer": (
        "One sequencer, {signer}, orders the ledger of network {network} and sets its time. It could refuse "
        "transactions, influence the draw, or show two histories. Two different signed checkpoints would prove the "
        "latter."
    ),
    "validators": (
        "Validators order the ledger of network {network} and set its time. {tolerance} Those with over a third of "
        "the stake could steer the draw. Such a group, of this or any earlier era, could sign a false history; the "
        "genesis names {founders}."
    ),
    "handed_over": (
        "One sequencer, {signer}, ordered the ledger of network {network} until it handed over to validators. "
        "{tolerance} The sequencer could influence earlier draws, and validators with over a third of the stake later "
        "ones. The former sequencer, or such a group of any era, could sign a false history."
    ),
    "own_ledger": " It belongs to the requester's side, which the job allowed.",
    "tolerates": "Any {faults} of the {count} validators may fail or lie.",
    "tolerates_none": (
        "With {count} validator{s}, no fault is tolerated: that takes four or more, each with less than a third of "
        "the stake."
    ),
    "proof_trust": "Proof trust: one provider says that the result is right, and nobody checked it.",
    "proof_spot": (
        "Proof spot: one provider says that the result is right. The requester may check 1 job in {one_in} in secret, "
        "so this receipt does not show any check."
    ),
    "proof_rerun": "Proof re-run, 1 job in {one_in}: this one was not re-executed by a second operator (R13).",
    "proof_rerun_done": "Proof re-run, 1 job in {one_in}: this one was re-executed by a second operator (R13).",
    "proof_quorum": (
        "Proof quorum: the result is right, unless {threshold} of the {replicas} members agreed on a wrong one."
    ),
    "proof_confirm": (
        "Proof confirm: the result is right, unless {enough} of the {operators} operators agreed on a wrong one."
    ),
    "proof_confirm_order": (
        "Proof confirm: the operators that confirm the result were drawn after its first commitment. If {colluders} "
        "of the {operators} operators collude, such a draw favours them in at most {ppm} of a million attempts."
    ),
    "thin_pool": "The job allows thin-pool: over a third of the operators suffice for a result, if nobody differs.",
    "proof_attestation": (
        "Proof attestation: one enclave vouches for the result. Whoever holds the key of its root can vouch for any "
        "result."
    ),
    "proof_stark": (
        "Proof stark: one provider ran it, and its proof shows the result to whoever checks the proof's file. Beta: "
        "the proof system has not been audited."
    ),
    "proof_stark_too_long": "Proof stark: the run is longer than the largest table, so it has no proof and no result.",
    "proof_own": "ran on the requester's own node: proves nothing to others",
    "root": 'The root "{name}" ({key}) vouches that the enclaves ran the code {code}.',
    "jury": (
        "Only the ledger says that this job is a true copy of the disputed one, who had agreed on that one and on "
        "what, and that no juror's operator had a part in it."
    ),
    "operators": (
        "Operators are named when their nodes are admitted. Nothing proves that two operators are not the same, or "
        "that members compute results themselves instead of sharing them."
    ),
    "weights": (
        "The requester's node chose the offers in the roster and their weights in the draw, from published reputation "
        "and from the load that it saw."
    ),
    "auction": (
        "The requester's node held an auction, and this receipt does not show the bids that lost. The price chose the "
        "members, not chance: whoever bids least gets a place."
    ),
    "chosen": (
        "The requester's node chose the provider, among those to which the requester had opened a channel. Nobody "
        "drew it, and it has no bond at stake. Only that node says who its operator is."
    ),
    "vouched": (
        "A voucher paid for the job, and the payment is final when the channel ends. The ledger has not seen the job. "
        "Nothing shows when it ran, or that the channel and the offer were still valid then."
    ),
    "engine": "All members say that they ran {engine}. If this engine has a fault, all of them have it.",
    "jail": "Jail layers that every agreeing member reports: {layers}. Nothing proves this to others.",
    "jail_none": "none",
    "ray": (
        "Guests of {count} of the providers run on a Ray cluster. Programs, inputs and results cross the cluster "
        "unsealed. Whoever can use the cluster can read and change them, and can take the provider's keys, because "
        "Ray unpickles what it gets."
    ),
    "resources": (
        "Cores, storage, bandwidth and GPUs are what each provider says that it has measured. They cap the job, and "
        "nothing is reserved for it. Nobody measures the line to a provider."
    ),
    "data_sets": "Data sets: {sets}. Whoever could read the input can read them. Others can see that jobs share a set.",
    "data_set": "{digest} ({size} bytes)",
    "started": (
        "The requester says: started by {clause} ({signed} of {authorities} authorities), case {case}, step "
        "{step}{allowed}. Only the check of the whole case can prove it."
    ),
    "allowed": "; allowed by {policy}, rule {rule}",
    "usage": (
        "The executors report the usage themselves. It is public, rounded up to a power of two. Sizes and timing are "
        "visible too."
    ),
    "suites": "Signatures are {suites}.",
    "suites_classical": " If somebody breaks a classical one, they can forge signatures.",
    "tls": (
        "Connections between nodes use classical TLS 1.3. Only signed and sealed messages are protected against "
        "quantum computers."
    ),
    "contract": (
        "Only the ledger says that the call ran on the latest state of the contract, that no other call was settled "
        "first, and which epoch and balances the contract saw. The contract's state is public."
    ),
    "runtime": "The runtime {entry} ({digest}) computes as it should. All members ran the same one.",
    "named_files": (  # since protocol 14
        "A vote or check of this job covers only the exit code, the files that the requester named, and a script's "
        "record of what it looked for. The log, the printed output and all other files are one provider's, and "
        "unchecked."
    ),
    # Since protocol 12, `sealed_program` replaces `unsealed_model`, which is also a line of `kind.model.caveats`.
    "sealed_program": (
        "The compiled program or model is sealed: only those who can read the input can read and keep it. Its digest "
        "and size are public, so anybody who has or guesses the exact file can recognise it."
    ),
    "unsealed_model": (
        "The program is a model. It is not sealed: your node and the providers that are asked can keep its weights."
    ),
    "keeper": (
        "The requester's node made this receipt. It may have left out acknowledgements, the last members that it "
        "asked in vain, and openings that it received. Members without an opening look silent."
    ),
    "split_cut": (
        "The requester states the terms of the split, and nobody has checked them: the model was cut after layers "
        "{first} and {second} of {layers}."
    ),
    "split_tested": (
        "One attack, tried on {samples} samples, recovered {recovered} % of the input from what was sent. A better "
        "attack may recover more: a low figure proves nothing."
    ),
    "split_untested": "The attack was too weak to test this cut, so the input counts as readable.",
    "split_obfuscate": "Mode obfuscate adds no noise and guarantees nothing. Who has the model can check any guess.",
    "split_bottleneck": (
        "Mode bottleneck sent at most 16 clipped values with Gaussian noise: epsilon {epsilon}, delta {delta} in "
        "10^9, for this job alone. An epsilon above 10 is weak. Further jobs on the same input add to it."
    ),
    "split_follows": (
        "The first layers ran on shares, in job {follows}. Any two of its operators together could read the input."
    ),
    # Jobs on secret shares
    "session_operators": "{first} and {last}",
    "session_plan": "By the plan, each operator sends {size} bytes to the others in {rounds} round(s).",
    "session_parts": "The client sent them {sizes} bytes, {times} times the largest part.",
    "session_report": "{name} reports {size} bytes sent, and up to {seconds} s of CPU.",
    "session_cpu": "Together they report {times} times the CPU of the busiest one.",
    "session_named": "You named the operators. Your data stays secret as long as they do not work together.",
    "session_odds": (
        "If {colluders} of these {pool} neighbourhoods collude, they can read the data of {percent} % of such jobs, "
        "at equal weights."
    ),
    "session_advice": " Name operators that you know to be independent: --operators a,b,c.",
    "owners": (
        "The data has {count} owners, of which at least {least} must give their keys. Only the proposer ({name}key "
        "{key}) learns the answer."
    ),
    "owner_absent": "Owner {name} (key {key}) has not joined.",
    "owner_signed": "Owner {name} (key {key}) signed the proposal.",
    "owner_gave": "Owner {name} (key {key}) signed the proposal and gave its keys.",
    "owners_named": (
        "The proposer chose these names. Nothing proves that different keys are different people, or that an owner's "
        "numbers are true and within their range."
    ),
    # The trust assumptions in a service's receipt
    "service_members": "At most one of {operators} lies. Two together could make the service give two answers.",
    "service_member": "Only {operators} runs this service. It can sign any answer that it likes.",
    "service_sequencer": (
        "One sequencer orders the ledger of network {network}. It could have seated members of its choice."
    ),
    "service_validators": (
        "Validators order the ledger of network {network}. {tolerance} Those with over a third of the stake, of this "
        "or any earlier era, could sign other seats."
    ),
    "service_handed_over": (
        "One sequencer ordered the ledger of network {network} until it handed over to validators. {tolerance} The "
        "former sequencer, or validators of any era with over a third of the stake, could sign other members."
    ),
    "service_history": (
        "The members sign what their history has. The receipt does not show the state or the messages before, nor "
        "when these members had their seats. A member that came later has taken the history from the others."
    ),
    "service_program": (
        "The owner chose the program. The receipt names it by its digest, and does not show what it does."
    ),
    "service_visitor": (
        "Nobody has signed the request, so the receipt does not say who sent it. The time is that of the members."
    ),
    "service_keys": (
        "Nobody has stolen the keys of a member. A reader without a node cannot see whether one was removed since."
    ),
    # Decisions in the log of a case
    "policy_allowed": "allowed by {reason}",
    "policy_refused": "refused by {reason}",
    "policy_none": "no policy stands",
    "policy_rule": 'rule "{rule}"',
    "policy_silence": "no rule allows it",
    "policy_fails": ", which fails: {fault}",
    "policy_left_out": "{count} of {offers} providers left out by {reason}",
    "policy_quota": "quota of {region}: {limit} at once",
    "policy_no_region": "no region",
    "policy_order": " under {order}",
}

_SEALED = (
    "Sealed jobs hide your input and result from the network, the ledger and the requester's node. The executors you "
    "selected see them in plaintext."
)
_SEALED_ASKED = (
    "{drawn} drawn members could get the input key; {asked} were asked to run the job, and could read input and "
    "output, whether their claims counted or not."
)
_NO_JURY = "A wrong private result cannot be slashed, because the job shows its input to no jury (R12)."
_PEDERSEN = (
    "The Pedersen commitment and the ownership proof do not withstand quantum computers. The salted digest and the "
    "sealing do."
)
_ENCLAVE = (
    "SIMULATED enclave: its operator can read everything. Input, result and log are open only in a process of its own "
    "and in its workers. The provider's process sees ciphertext, but no hardware enforces that."
)
_ENCLAVE_ASKED = (
    "{drawn} drawn members could get the input key for their enclaves; {asked} were asked to run the job, whether "
    "their claims counted or not."
)
_ENCLAVE_CAVEATS = (
    "The private key of the simulated root is public, so anybody can make its evidence.\nThe ledger does not verify "
    "evidence. Sizes, times and the status of the run are not hidden."
)
_ACTIVATIONS = (
    "The input and the result of this job are activations of a model, whose two ends stay with the requester. "
    "Activations can give away what went into the model and what comes out."
)
_BYTECODE = "Members may have run different engines. Bytecode has the same result on each, unless one has a fault."

OPTION_SENTENCES = {
    "tier.none.who_sees": (
        "provider sees input and output: the job is public, and anyone who is given its input or result may read it"
    ),
    "tier.none.asked": "{asked} of {drawn} drawn members were asked to run it.",
    "tier.none.dispute": (
        "A wrong result costs a bond only if a jury refutes it within a day. This receipt does not show that."
    ),
    "tier.none.caveats": "",
    "tier.sealed.who_sees": _SEALED,
    "tier.sealed.asked": _SEALED_ASKED,
    "tier.sealed.dispute": _NO_JURY,
    "tier.sealed.caveats": _PEDERSEN,
    "tier.padded.who_sees": _SEALED,
    "tier.padded.asked": _SEALED_ASKED,
    "tier.padded.dispute": _NO_JURY,
    "tier.padded.caveats": (
        f"{_PEDERSEN}\nThe usage in the claims of a padded job is that of its limits, and it pays for all of its fuel. "
        "Others still see the program's digest, the limits, which of three sizes the input has, whether the run "
        "failed, and its time in steps of 5 s."
    ),
    "tier.shares.who_sees": (
        "Each of three operators sees one share, which is noise. Any two of them together could read your data. Each "
        "sees the number of rows, the ranges and the plan with its public arguments."
    ),
    "tier.shares.asked": "{asked} of the {drawn} drawn members were given the key of their share.",
    "tier.shares.dispute": "A lie stops the run. It is not slashed, because proving it would show the data.",
    "tier.shares.split": (
        "Your data was split among {operators}. Any two of them together could have read it. One alone could not, and "
        "could not change the result unnoticed."
    ),
    "tier.shares.caveats": _PEDERSEN,
    "tier.enclave.who_sees": _ENCLAVE,
    "tier.enclave.asked": _ENCLAVE_ASKED,
    "tier.enclave.dispute": _NO_JURY,
    "tier.enclave.caveats": f"{_ENCLAVE_CAVEATS}\n{_PEDERSEN}",
    "tier.hardware-enclave.who_sees": (
        "Enclave in AMD SEV-SNP or Intel TDX: this part of Quorate was never run on real hardware. Input, result "
        "and log are open inside a virtual machine with one of the job's launch measurements."
    ),
    "tier.hardware-enclave.asked": _ENCLAVE_ASKED,
    "tier.hardware-enclave.dispute": _NO_JURY,
    "tier.hardware-enclave.caveats": (
        "A launch measurement names an image. Nothing here shows that this image keeps its operator out.\n"
        "Whoever breaks the chip or the image, or escapes from a jail in it, can read jobs and forge evidence.\n"
        f"The ledger does not verify evidence. Sizes, times and the status of the run are not hidden.\n{_PEDERSEN}"
    ),
    "tier.split.who_sees": f"{_ACTIVATIONS} {_SEALED}",
    "tier.split.asked": _SEALED_ASKED,
    "tier.split.dispute": _NO_JURY,
    "tier.split.caveats": _PEDERSEN,
    "tier.split,enclave.who_sees": f"{_ACTIVATIONS} {_ENCLAVE}",
    "tier.split,enclave.asked": _ENCLAVE_ASKED,
    "tier.split,enclave.dispute": _NO_JURY,
    "tier.split,enclave.caveats": f"{_ENCLAVE_CAVEATS}\n{_PEDERSEN}",
    "kind.wasm.other_engines": _BYTECODE,
    "kind.wasm.caveats": "",
    "kind.bytecode.other_engines": _BYTECODE,
    "kind.bytecode.caveats": "",
    "kind.runtime.other_engines": _BYTECODE,
    "kind.runtime.caveats": "",
    "kind.container.other_engines": "Members may have run different kernels.",
    "kind.container.caveats": (
        "The program is a container. It runs on the provider's own kernel, and the kernel is the wall: a fault in it "
        "could let one job reach another. Its clock and its random numbers are real.\nA container is billed by the "
        "processor time that its providers report: the middle report of those that agree."
    ),
    "kind.pinned_container.other_engines": "Members may have run different kernels.",
    "kind.pinned_container.caveats": (
        "The program is a container. It runs on the provider's own kernel, and the kernel is the wall: a fault in it "
        "could let one job reach another. What it asks of glibc is pinned: the date is the job's, and random numbers "
        "follow from the input. It sees the real processor.\nA container is billed by the processor time that its "
        "providers report: the middle report of those that agree."
    ),
    "kind.native.other_engines": "Members may have run different kernels.",
    "kind.native.caveats": (
        "The script runs natively, on the provider's own kernel, and the kernel is the wall: a fault in it could let "
        "one job reach another.\nThe list of its wheels is public. While it runs, its data sets lie unsealed on the "
        "disks of its providers.\nAll members run the same Python and the same wheels. Their authors are trusted: no "
        "vote finds a fault in them.\nIt is billed by the processor time that its providers report: the middle report "
        "of those that agree. Unlike other usage, that time is rounded up by at most an eighth."
    ),
    "kind.plan.other_engines": "A plan computes with whole numbers, so its result is the same on every machine.",
    "kind.plan.caveats": "",
    "kind.model.other_engines": (
        "A model may give other last digits on another processor, or with another version of onnxruntime."
    ),
    "kind.model.caveats": (
        "The program is a model. It is not sealed: your node and the providers that are asked can keep its weights.\nA "
        "model is billed by the processor time that its provider reports."
    ),
    "kind.function.other_engines": (
        "Nobody has voted on the result, so the provider could use any build of the function."
    ),
    "kind.function.caveats": (
        "The program is a function that its provider has installed. Name and build are that provider's word.\nA "
        "function is billed by what its provider reports: seconds, bytes, and processor time as fuel. No instruction "
        "is counted. The limits of the job bound the bill."
    ),
    "proof.trust.penalty": "",
    "proof.rerun.penalty": "",
    "proof.quorum.penalty": "",
    "proof.confirm.penalty": "",
    "proof.attestation.penalty": "",
    "proof.spot.penalty": "",
    "proof.stark.penalty": "A proof that does not hold is never a vote, and costs its provider the bond.",
    "proof.own.penalty": "",
    "root.9f056bee44377e29": "AMD ARK-Milan",
    "root.429a69c9422aa258": "AMD ARK-Genoa",
    "root.4f125410563a2ab9": "AMD ARK-Turin",
    "root.22457c1c6746ea33": "SIMULATED enclave root - no hardware protection",
    "root.a90c4eb5acfd3e3d": "NVIDIA Device Identity CA",
    "root.a0af031289f5d5d4": "Intel SGX Root CA",
}
"""The frozen sentences of each tier, program kind, proof method and attestation root. Each line is one caveat."""
