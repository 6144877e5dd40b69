"""A requester's demands other than the limits: the proof method, the timeouts, and the demands on providers."""

import re
from collections.abc import Collection, Iterable
from typing import Annotated, Literal

import msgspec

from quorate.errors import InvalidField
from quorate.model.job_parts.model_split import READABLE
from quorate.model.network_membership import check_name
from quorate.model.protocols import CHECK_PROTOCOL, OLDEST, Since
from quorate.model.serialization.codec import Part
from quorate.model.units import COHORT_MAX, Count, Measurement, Millis, Ms, Word

ProofMethod = Literal["trust", "rerun", "quorum", "attestation", "spot", "stark", "own", "confirm"]
"""The registry of proof methods. Each name is a file in `verify/methods/`."""
ONE_IN_MAX = 1_000_000
OPERATORS_MAX = 64
Level = Literal["public", "private"]

OWN_SEQUENCER = "own-sequencer"
"""A job with this word in `demands.allow` accepts a ledger that the requester or its node orders."""
OTHER_BUILD = "other-build"
"""With this word, a job accepts a function that is named like a catalogue model but was built differently."""
UNTESTED_ENCLAVE = "untested-enclave"
"""A job for enclave hardware needs this word in `demands.allow`."""
THIN_POOL = "thin-pool"
"""With this word, a check accepts a result on which over a third of the operators agree, if nobody differs."""
CUT_TEXT = "cut-text"
"""With this word, the client gives a model only the start of a text that is too long for it."""
RAY = "ray"
"""With this word, the client does not set `no_ray` in a sealed job."""
DATA_RANGE = "data-range"
"""With this word, the public plan of a job on secret shares has ranges and decimal places that follow from the data."""
UNSENT_STATE = "unsent-state"
"""With this word, a function runs although its job lacks a setting or another state of the calling program."""
KNOWN_SEED = "known-seed"
"""With this word, numbers that should be secret may come from a seed that others know or can guess."""
OLD_CLOCK = "old-clock"
"""With this word, a project keeps the clock that an earlier release has saved in `quorate.toml`."""
OLD_DATA = "old-data"
"""With this word, a job may read a data set whose files have changed since it was added."""
UNSENT_VARIABLES = "unsent-variables"
"""With this word, a script may look in vain for an environment variable that the user has set."""
NO_NETWORK = "no-network"
"""With this word, the result of a script counts although it has tried to reach the network."""
MISSING_PACKAGES = "missing-packages"
"""With this word, the result of a script counts although it has lacked a package or a program."""
C_LOCALE = "c-locale"
"""With this word, the result of a script counts although it has named a locale, and got the locale C."""
LOST_FILES = "lost-files"
"""With this word, a run counts although it has left something that a result cannot contain, such as a pipe."""
SIMULATED_CLOCK = "simulated-clock"
"""With this word, a run counts although its result depends on a clock that leaves out the time of computing."""
PUBLIC_PASSWORD = "public-password"
"""With this word, a public job may have code in which a URL seems to contain a password."""
SCRIPT_WORDS = (
    PUBLIC_PASSWORD,
    KNOWN_SEED,
    OLD_CLOCK,
    OLD_DATA,
    UNSENT_VARIABLES,
    NO_NETWORK,
    MISSING_PACKAGES,
    C_LOCALE,
    LOST_FILES,
    SIMULATED_CLOCK,
)
"""The words for `allow` that concern a script wherever it runs."""
CLIENT_WORDS = (CUT_TEXT, RAY, DATA_RANGE, UNSENT_STATE, *SCRIPT_WORDS)
"""The words for `allow` that only the client acts on. They enter neither a signed job nor a draft's fingerprint."""
MEASUREMENTS_MAX = 16
SIMULATED = "sim-"
"""The prefix of the names of simulated components."""
METHOD_PROTOCOLS = {"confirm": CHECK_PROTOCOL}
"""The first protocol of each proof method that was added later."""
WAIT_PROTOCOL = 14
"""The first protocol in which the wait for a slot has a limit of its own."""


class Proof(Part, frozen=True):
    """The proof method. `replicas` is K, the number of members. `threshold` is T, how many of them must agree; in a
    job, 0 means the network's default fraction. A re-run or a spot check covers one job in `one_in`. Under `confirm`,
    `replicas` is the least number of operators that must agree."""

    method: ProofMethod
    replicas: Annotated[int, msgspec.Meta(ge=1, le=COHORT_MAX)]
    threshold: Annotated[int, msgspec.Meta(ge=0, le=COHORT_MAX)]
    one_in: Annotated[int, msgspec.Meta(ge=1, le=ONE_IN_MAX)]

    def __post_init__(self) -> None:
        """`threshold` is 0, or more than half of `replicas` and at most all."""
        if self.threshold > self.replicas:
            raise InvalidField(
                f"the threshold {self.threshold} is higher than the number of replicas: more providers would have to "
                "agree than run the job",
                field="threshold",
                limit=f"at most replicas = {self.replicas}",
                fix="lower the threshold",
            )
        if self.threshold and 2 * self.threshold <= self.replicas:
            raise InvalidField(
                f"the threshold {self.threshold} is not a majority of the replicas (the providers that run the job), "
                "so two different results could both win",
                field="threshold",
                limit=f"more than half of {self.replicas}",
                fix="increase the threshold",
            )

    @property
    def first_protocol(self) -> int:
        return METHOD_PROTOCOLS.get(self.method, OLDEST)


class Timeouts(Part, frozen=True):
    """The time limit of each phase, in milliseconds: match (until the escrow is open), transfer (until a member has
    everything and starts), run (the guest), verify (from the first commitment that counts to the verdict), prove (from
    the end of the run to its proof). `prove_ms` is 0 unless the proof method is `stark`. `wait_ms` is further time
    before the start, in which a member may wait for a free slot. If it is above 0, nobody is replaced for waiting."""

    match_ms: Ms
    transfer_ms: Ms
    run_ms: Ms
    verify_ms: Ms
    prove_ms: Ms
    wait_ms: Annotated[Ms, Since(WAIT_PROTOCOL)] = Millis(0)

    def __post_init__(self) -> None:
        """Every field but `prove_ms` and `wait_ms` is at least 1."""
        for name in self.__struct_fields__:
            if getattr(self, name) < 1 and name not in ("prove_ms", "wait_ms"):
                raise InvalidField("a timeout cannot be zero", field=name, limit="at least 1 ms")

    @property
    def until_start_ms(self) -> int:
        """The longest allowed time from an assignment to the start of the member's run."""
        return self.wait_ms + self.transfer_ms

    @property
    def until_commit_ms(self) -> int:
        """The longest allowed time from an assignment to the member's commitment."""
        return self.until_start_ms + self.run_ms + self.prove_ms


class Demands(Part, frozen=True):
    """What a requester requires of providers and of the network.

    Args:
        require_post_quantum: Require post-quantum signatures.
        jail_layers_min: The sandbox layers that a provider must have, such as `seccomp`.
        allow: The weaker or simulated components that the requester accepts, such as a ledger that its own side orders.
        reputation_min: The minimum reputation score of an operator, from 0 to 10,000.
        operators: The only operators that may run the job. Empty means any.
        shunned: Operators that must not run the job.
        no_ray: Exclude providers whose offer lists a Ray cluster.
        enclave_code: The measurement that a simulated enclave must report. Empty for other jobs.
        launch_measurements: For enclave hardware, the measurements of which the chip must report one. Default: none.
        bond_micro: What a provider loses if a jury refutes its result, in micro-credits. Default: 0, which means the
            network's bond.
    """

    require_post_quantum: bool
    jail_layers_min: Annotated[tuple[Word, ...], msgspec.Meta(max_length=8)]
    allow: Annotated[tuple[Word, ...], msgspec.Meta(max_length=8)]
    reputation_min: Annotated[int, msgspec.Meta(ge=0, le=10_000)]
    operators: Annotated[tuple[Word, ...], msgspec.Meta(max_length=OPERATORS_MAX)]
    shunned: Annotated[tuple[Word, ...], msgspec.Meta(max_length=OPERATORS_MAX)]
    no_ray: bool
    enclave_code: Measurement
    launch_measurements: Annotated[tuple[Measurement, ...], msgspec.Meta(max_length=MEASUREMENTS_MAX), Since(10)] = ()
    bond_micro: Annotated[Count, Since(10)] = 0


def measurements_named(texts: Collection[str]) -> tuple[bytes, ...]:
    """Parse hexadecimal measurements into the field `launch_measurements`. Raise InvalidField if one is invalid."""
    fix = "pass the launch measurement of each image that you trust"
    if not 0 < len(texts) <= MEASUREMENTS_MAX:
        raise InvalidField(
            f"the job lists {len(texts)} launch measurements (hashes of trusted enclave images), which is too few or "
            "too many",
            field="measurement",
            limit=f"1 to {MEASUREMENTS_MAX}",
            fix=fix,
        )
    for text in texts:
        if not re.fullmatch("[0-9a-fA-F]{96}", text):
            raise InvalidField(
                f"{text[:40]!r} is not a valid launch measurement (the hash of an enclave's virtual machine image)",
                field="measurement",
                limit="96 hexadecimal digits",
                fix=fix,
            )
    return tuple(sorted(set(map(bytes.fromhex, texts))))


def without_client_words(demands: Demands) -> Demands:
    return msgspec.structs.replace(demands, allow=tuple(name for name in demands.allow if name not in CLIENT_WORDS))


def allowed_parts(names: Collection[str]) -> tuple[str, ...]:
    """Validate `names` and return them as the field `allow`. Raise InvalidField if they are invalid."""
    known = (OWN_SEQUENCER, OTHER_BUILD, READABLE, UNTESTED_ENCLAVE, THIN_POOL, *CLIENT_WORDS)
    for name in names:
        if (not name.startswith(SIMULATED) and name not in known) or len(name) > 128:
            limit = f"{', '.join(known)}, or a name that begins with {SIMULATED}"
            raise InvalidField(
                f"{name[:40]!r} is not something that a job can allow: --allow takes the names of weaker or simulated "
                "protections",
                field="allow",
                limit=limit,
                fix="choose a name from the output of quorate doctor",
            )
    if len(names) > 8:
        raise InvalidField(
            f"the job's --allow list has {len(names)} names, which is too many",
            field="allow",
            limit="8",
            fix="list fewer names",
        )
    return tuple(sorted(set(names)))


def operators_named(names: str | Iterable[str]) -> tuple[str, ...]:
    """Return the sorted operator names from a list or a comma-separated string. Raise InvalidField if invalid."""
    given = [name.strip() for name in names.split(",")] if isinstance(names, str) else list(names)
    if len(given) > OPERATORS_MAX:
        raise InvalidField(
            f"the list of operators has {len(given)} names, which is too many",
            field="operators",
            limit=str(OPERATORS_MAX),
            fix="list fewer operators",
        )
    for name in given:
        check_name(name, "operators")
        if given.count(name) > 1:
            raise InvalidField(f"the operator {name} is named twice", field="operators", fix="name each operator once")
    return tuple(sorted(given))
