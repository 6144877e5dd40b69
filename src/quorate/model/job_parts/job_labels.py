"""The cause and labels of a job. The requester states both, unverified. Providers and the ledger can read them."""

import re
from collections.abc import Mapping
from typing import Annotated

import msgspec

from quorate.errors import InvalidField
from quorate.model.sentences.sentence_wording import SHOWN, Wording
from quorate.model.serialization.codec import Part
from quorate.model.units import Bytes32, Count, Job32, Word

PARENTS_MAX = 64
LABEL_CHARACTERS_MAX = 128
_PLAIN = re.compile(r"[A-Za-z0-9_][A-Za-z0-9._@-]*")


class Cause(Part, frozen=True):
    """The step of a case that a job belongs to. `clause` and `policy` are name@version. `digest` is the SHA-256 of the
    clause's text. The clause names `authorities` keys that may sign it, and `signed` of them have. `parents` are the
    jobs whose outputs this job reads. `policy` is empty if no policy was consulted."""

    clause: Word
    digest: Bytes32
    signed: Count
    authorities: Count
    case: Word
    attempt: Count
    step: Word
    parents: Annotated[tuple[Job32, ...], msgspec.Meta(max_length=PARENTS_MAX)]
    policy: Word
    rule: Word

    def __post_init__(self) -> None:
        """`clause`, `case`, `step` and a given `policy` have only ASCII letters, digits and `._@-`, and begin with none
        of `.@-`."""
        for name in ("clause", "case", "step", *(("policy",) if self.policy else ())):
            if not _PLAIN.fullmatch(getattr(self, name)):
                limit = "letters, digits and ._@-"
                raise InvalidField(
                    f"{ascii(getattr(self, name))[:40]} is not a valid name in the job's cause, which records the "
                    "clause, case and step that started it",
                    field=f"cause.{name}",
                    limit=limit,
                )

    @property
    def line(self) -> str:
        return self.worded(SHOWN)

    def worded(self, wording: Wording) -> str:
        """Return the sentence that describes this cause in a receipt."""
        allowed = wording.say("allowed", policy=self.policy, rule=ascii(self.rule)) if self.policy else ""
        return wording.say("started", **msgspec.structs.asdict(self) | {"case": self.case[:16], "allowed": allowed})


class JobLabels(Part, frozen=True):
    """What a job is about, for policies. A label that is not given is empty."""

    region: Word
    domain: Word
    risk: Word
    data_class: Word
    purpose: Word

    @property
    def missing(self) -> tuple[str, ...]:
        return tuple(name for name in LABELS if not getattr(self, name))


LABELS = JobLabels.__struct_fields__
UNLABELLED = JobLabels("", "", "", "", "")


def labels_of(given: Mapping[str, str]) -> JobLabels:
    """Build labels from a mapping. Raise InvalidField for an unknown name, or a value that is not one short line."""
    for name, value in given.items():
        if name not in LABELS:
            raise InvalidField(f"the label {name[:40]!r} is unknown", field="label", limit=", ".join(LABELS))
        if not (isinstance(value, str) and 0 < len(value) <= LABEL_CHARACTERS_MAX and value.isprintable()):
            limit = f"1 to {LABEL_CHARACTERS_MAX} printable characters"
            raise InvalidField(
                f"{repr(value)[:40]} is not a valid value for a label",
                field=f"label {name}",
                limit=limit,
                fix=f"pass {name}=WORD",
            )
    return msgspec.structs.replace(UNLABELLED, **given)


def require_labels(cause: Cause | None, labels: JobLabels) -> None:
    if cause is not None and labels.missing:
        fix = 'set every label on a job that has a cause; use "-" if one does not apply'
        raise InvalidField(
            "a required label is missing from a job that a clause started", field=f"labels.{labels.missing[0]}", fix=fix
        )
