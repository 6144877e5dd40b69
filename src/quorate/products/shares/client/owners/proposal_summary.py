"""Describes what a proposal for a joint computation means for one data owner. Every sentence is derived from the plan
and the signed terms. The only text from the proposer is the names of owners, columns and categories."""

from __future__ import annotations

import math
import re
from dataclasses import dataclass
from datetime import UTC, datetime

from msgspec.structs import replace

from quorate.client.gaussian_noise import DEVIATIONS_OF_ROOM
from quorate.errors import BadPlan, BadProposal, InvalidField, RevealingPlan
from quorate.files.file_formatting import plural
from quorate.model.job_parts.mpc_plan import VALUE_ELEMENTS_MAX
from quorate.model.shares.study_outline import EDITION, MIN_ROWS, StudyOutline
from quorate.mpc.plans.circuit import PRIMES
from quorate.mpc.plans.several_owners import Term, sum_plan, sums_in
from quorate.products.shares.client.owners.noise import DELTA, own_deviation
from quorate.products.shares.client.owners.proposal_folder import ProposalFolder
from quorate.products.shares.client.studies.expansion import Expansion, expand
from quorate.products.shares.client.studies.noise_terms import NoiseTerm
from quorate.products.shares.client.studies.operations import ROUNDS_TO_INTEGERS, OwnedColumn
from quorate.products.shares.client.studies.risks import (
    FIRST_EDITION,
    ROWS_CAN_BE_READ,
    describe_bits,
    describe_guarantee,
    list_warnings,
)
from quorate.tables import Column, folded

ROWS_PER_SUM, ROWS_MIN = 5, 10
"""The fewest rows per revealed sum, and in total. With fewer, the sums could nearly be solved for the rows."""
ID_DIGITS = 32
_NAME_LENGTH_MAX = 48
_PLAIN = re.compile(rf"\w[\w .%/-]{{0,{_NAME_LENGTH_MAX - 1}}}")


@dataclass(frozen=True)
class ProposalReading:
    """A readable description of a proposal. `lines` maps each subject to its text. `id` is the value for `agree`.

    Attributes:
        opened_bits: The most bits that a study's results reveal about your table. It is None for an average, and for
            the proposer.
        epsilon: The differential privacy that the noise of a study gives to each table except the proposer's, or None.
        parameters_from: The other owners whose secret numbers, such as a model, enter a formula on each of your rows.
    """

    id: str
    lines: dict[str, str]
    opened_bits: int | None = None
    parameters_from: tuple[str, ...] = ()
    epsilon: float | None = None

    def __str__(self) -> str:
        return "\n".join(f"{name}: {text}" for name, text in self.lines.items())


class ProposedWork:
    """A validated proposal: an average of vectors, or a study of tables. `columns` describes the inputs, without data.
    Raises BadProposal, or RevealingPlan if the result would reveal the rows of an owner other than the proposer."""

    def __init__(self, papers: ProposalFolder) -> None:
        self.papers = papers
        self.proposal = papers.proposal
        self.sheet = papers.sheet
        plan = papers.inputs.plan
        numbers = [at for own in papers.inputs.numbers for at in own[:-1]]
        _require(len(numbers) == len(self.sheet.columns), "the proposal does not name every column")
        proposed = dict(zip(numbers, self.sheet.columns, strict=True))
        noise_inputs = {at for at, one in proposed.items() if one.role == "noise"}
        self.own = [tuple(at for at in own[:-1] if at not in noise_inputs) for own in papers.inputs.numbers]
        _require(all(self.own), "an owner of the proposal has no column")
        titles = {at: one.name.removesuffix(ROUNDS_TO_INTEGERS) for at, one in proposed.items()}
        categories = [text for one in proposed.values() for text in one.categories]
        _require_readable([*titles.values(), self.sheet.key or "none"], categories)
        self.columns = {
            at: Column(
                titles[at],
                None,
                one.places,
                plan.inputs[at].low,
                plan.inputs[at].high,
                one.categories,
                is_date=one.is_date,
            )
            for at, one in proposed.items()
        }
        self.roles = {at: one.role for at, one in proposed.items()}
        self.rounded_to_integers = {self.columns[at] for at, one in proposed.items() if one.name != titles[at]}
        self.shapes = [plan.inputs[own[0]].shape for own in self.own]
        self.others = [at for at, one in enumerate(self.proposal.owners) if one.account != self.proposal.proposer]
        self.is_average = self.shapes[0][:-1] == (1,) and plan == sum_plan(len(self.own), plan.inputs[0])
        self.is_average &= self.sheet.outline is None
        self._proposed = proposed
        self._expansion: Expansion | None = None
        self.noise = self.sheet.outline.noise if self.sheet.outline else None
        has_roles = any(one.role or one.is_date or one.rows_max for one in proposed.values())
        _require(bool(self.sheet.outline) or not has_roles, "only a study with an outline has roles")
        self.sums = self._check_average() if self.is_average else self._check_study()

    def require_suppression(self, min_rows: int) -> None:
        """Raise RevealingPlan unless the operators suppress every result over fewer than `min_rows` rows."""
        proposed = self.sheet.outline.min_rows if self.sheet.outline and not self.noise else 0
        if proposed < require_min_rows(min_rows):
            what = f"suppresses results only below {proposed} rows" if proposed else "suppresses no results"
            fix = f"ask the proposer for a study with --min-rows {min_rows}"
            raise RevealingPlan(f"the proposal {what}, but you demand {min_rows}", field="min-rows", fix=fix)

    def require_few_bits(self, position: int, bits_max: int) -> None:
        """Raise RevealingPlan if a study's results can hold more bits about the table of this owner."""
        if self.is_average or not (isinstance(bits_max, int) and bits_max >= 0):
            message = "an average has no count of bits" if self.is_average else f"{bits_max} is not a number of bits"
            raise InvalidField(message, field="max-bits", fix="pass --max-bits only for a study, with 0 or more")
        if (bits := self._count_bits(position)) > bits_max:
            message = f"the study opens up to {plural(bits, 'bit')}, but you allow {bits_max:,}"
            raise RevealingPlan(message, field="max-bits", fix="ask the proposer for fewer results or narrower ranges")

    def list_key_limits(self, position: int) -> dict[int, int]:
        """Return the most rows that one value may have in this owner's keys, by their place among its columns."""
        first = sum(map(len, self.own[:position]))
        limits = self._expansion.key_limits if self._expansion else {}
        return {at - first: limit for at, limit in limits.items() if 0 <= at - first < len(self.own[position])}

    def list_noise_terms(self, position: int) -> list[NoiseTerm]:
        terms = self._expansion.noise if self._expansion else []
        return [term for term in terms if term.owner == self.papers.names[position]]

    @property
    def least_others(self) -> int:
        """The minimum number of owners in the result, not counting the proposer."""
        return self.proposal.least - (len(self.own) - len(self.others))

    @property
    def deviation(self) -> int:
        """The standard deviation of each owner's noise, in units of the last decimal place; 0 without noise."""
        epsilon_milli = self.sheet.epsilon_milli
        return epsilon_milli and own_deviation(self.sheet.clip, epsilon_milli, self.least_others)

    def _check_average(self) -> frozenset[Term]:
        sheet = self.sheet
        _require(len(set(sheet.columns)) == 1 and not sheet.key, "the owners of this average have different units")
        _require(bool(sheet.clip) or not sheet.epsilon_milli, "the proposal adds noise, but does not clip the vectors")
        if self.least_others < 2:
            text = (
                "the proposer could subtract its own vector from the result, and learn the vector of the only other "
                "owner"
            )
            raise RevealingPlan(
                text,
                field="least",
                limit="at least 2 owners besides the proposer",
                fix="increase --least, or add owners",
            )
        if sheet.epsilon_milli:  # noise that is clipped to the range would protect too little
            room, given = sheet.clip + (DEVIATIONS_OF_ROOM - 1) * self.deviation, self.columns[0]
            _require(
                given.low <= -room and room <= given.high < 2**60,
                "the proposed range is too narrow for the proposed noise",
            )
        return frozenset()

    def _check_study(self) -> frozenset[Term]:
        """Validate a study, and return the sums of column products that its result can reveal."""
        plan, sheet = self.papers.inputs.plan, self.sheet
        _require(self.proposal.least == len(self.own), "only an average can continue without one of its owners")
        _require(not (sheet.clip or sheet.epsilon_milli), "only an average can have clipping and noise")
        tables: list[int | None] = [None] * len(plan.inputs)
        for position, own in enumerate(self.own):
            # Names are folded as in a table's lookup.
            requests = ((folded(self.columns[at].name), self.roles[at] == "presence") for at in own)
            names = {(folded(sheet.key), False), *requests}
            _require(len(names) > len(own), "the proposal requests a column twice, or uses its key column as a number")
            for at in own:
                tables[at] = table = 0 if sheet.key else position
                _require(
                    plan.inputs[at].shape == self.shapes[table][:1] != (),
                    "the columns of the proposal do not form a table",
                )
        if sheet.outline:
            self._expansion = self._expand(sheet.outline)
            return frozenset()
        sums = sums_in(self.papers.inputs.circuit, tables)
        for position in self.others:
            count, rows = sum(not set(term).isdisjoint(self.own[position]) for term in sums), self.shapes[position][0]
            if rows < (least := max(ROWS_MIN, ROWS_PER_SUM * count)):
                text = f"{count} sums over only {rows} rows of {self.papers.names[position]} would reveal those rows"
                raise RevealingPlan(text, field="plan", limit=f"at least {least} rows", fix="use more rows")
        return sums

    def _expand(self, outline: StudyOutline) -> Expansion:
        plan = self.papers.inputs.plan
        columns = [
            OwnedColumn(
                self.papers.names[position], 0 if self.sheet.key else position, self._proposed[at], plan.inputs[at]
            )
            for position, own in enumerate(self.own)
            for at in own
        ]
        try:
            expansion = expand(outline, columns)
        except BadPlan as error:
            raise BadProposal(error.message, field="proposal", fix="ask the proposer for a new proposal") from None
        expected = replace(expansion.plan, is_packed=plan.is_packed)  # the engine changes nothing that is opened
        _require(expected == plan, "the plan does not follow from the study's outline, so it cannot be explained")
        for position, numbers in enumerate(self.papers.inputs.numbers):
            count = sum(len(term.inputs) for term in expansion.noise if term.owner == self.papers.names[position])
            is_ordered = self.own[position] == numbers[: -1 - count]
            _require(is_ordered, "the inputs of noise are not those that follow from the study's outline")
        if outline.noise:
            names = sorted(self.papers.names[position] for position in self.others)
            _require(list(outline.noise.owners) == names, "the noise must protect each owner except the proposer")
        return expansion

    def _list_results(self) -> dict[str, str]:
        """Return the lines that say what a study with an outline opens."""
        if self._expansion is None:
            return {}
        results = enumerate(self._expansion.results.items(), 1)
        lines = {f"result {number}": f"{plural(count, 'number')}: {text}" for number, (text, count) in results}
        return lines | self._expansion.definitions

    def reading(self, position: int | None) -> ProposalReading:
        """Describe the proposal for the owner at `position`. With None, describe only what applies to all."""
        proposal, name = self.proposal, self.papers.id.hex()[:ID_DIGITS]
        own = self.papers.position(proposal.proposer)
        proposer = f"key {proposal.proposer.hex()[:16]}" if own is None else self._name_owner(own)
        until = datetime.fromtimestamp(min(proposal.expires_ms // 1000, 2**37), UTC)
        others = "; ".join(self._gives(at) for at in range(len(self.own)) if at != position)
        warning = privacy = opens = ""
        bits = None
        parameters_from: tuple[str, ...] = ()
        if position is not None and position in self.others and not self.is_average:
            warning = ROWS_CAN_BE_READ
            bits = self._count_bits(position)
            values = [self.columns[at] for at in self.own[position] if self.roles[at] in ("", "optional")]
            opens = describe_bits(bits, self.shapes[position][0], values)
            parameters_from = self._list_parameter_owners(position)
            if self.noise:
                warning, privacy, opens = "", self._describe_guarantee(position), ""
        lines = {
            "warning": warning,
            "privacy": privacy,
            "opens": opens,
            "proposal": f"{name}, open until {until:%Y-%m-%d %H:%M} UTC",
            "computes": self._average() if self.is_average else self._study(),
            **self._list_results(),
            "you give": "" if position is None else self._yours(position),
            "owners": f"{others}. The proposer chose these names: ask the owners for their keys.",
            "operators": f"{', '.join(proposal.operators)}. Any two of them together could read all tables.",
            "answer": f"Only the proposer learns the result, and can pass it on: {proposer}.",
            "edition": FIRST_EDITION if self.sheet.outline and self.sheet.outline.edition < EDITION else "",
            "reveals": self._reveals(position) if position in self.others and not self.noise else "",
        }
        epsilon = self.noise.epsilon_milli / 1000 if self.noise else None
        shown = {subject: text for subject, text in lines.items() if text}
        return ProposalReading(name, shown, bits, parameters_from, epsilon)

    def _describe_guarantee(self, position: int) -> str:
        assert self.noise is not None
        key = max(self.own[position], key=lambda at: self._proposed[at].rows_max)
        rows_max = self._proposed[key].rows_max
        person = self.columns[key].name if rows_max else ""
        return describe_guarantee(self.noise.epsilon_milli / 1000, DELTA, person, rows_max)

    def _count_bits(self, position: int) -> int:
        """Return an upper bound on the information that a study's results have about one owner's table."""
        if self._expansion:
            return self._expansion.bits
        own = set(self.own[position])
        bits = 0.0
        for term in self.sums:
            if own.issuperset(term):
                largest = math.prod(max(-self.columns[at].low, self.columns[at].high) for at in term)
                signs = 2 if any(self.columns[at].low < 0 for at in term) else 1
                bits += math.log2(signs * largest * self.shapes[position][0] + 1)
            elif not own.isdisjoint(term):
                bits += self._bits_of_mixed_sum
        return math.ceil(bits)

    @property
    def _bits_of_mixed_sum(self) -> int:
        """Nobody checks ranges in a study of sums, so another owner's column can fill all bits of a sum."""
        return PRIMES[0].bit_length() * self.papers.inputs.circuit.primes

    def _list_parameter_owners(self, position: int) -> tuple[str, ...]:
        if self._expansion is None:
            return ()
        return tuple(sorted(self._expansion.parameters_from[self.papers.names[position]]))

    def _name_owner(self, position: int) -> str:
        owner = self.proposal.owners[position]
        return f"{owner.name} (key {owner.account.hex()[:16]})"

    def _gives(self, position: int) -> str:
        names = ", ".join(dict.fromkeys(self.columns[at].name for at in self.own[position]))
        return self._name_owner(position) + ("" if self.is_average else f" gives {names}")

    def _yours(self, position: int) -> str:
        each = "; ".join(map(self._describe_column, self.own[position]))
        size = f"{self.shapes[position][-1]:,} {'numbers' if self.is_average else 'rows'}"
        matched = f" Rows are matched by {self.sheet.key}; only a digest of that whole column is sent."
        for at in (at for at in self.own[position] if self._proposed[at].rows_max):
            size += f", at most {self._proposed[at].rows_max:,} for each {self.columns[at].name}"
        return f"As {self.papers.names[position]}, shares of {size}; {each}.{matched if self.sheet.key else ''}"

    def _describe_column(self, at: int) -> str:
        column = self.columns[at]
        if self.roles[at] == "identifier":
            return f"{column.name}: a digest of each identifier"
        if self.roles[at] == "presence":
            return f"{column.name}: which cells are missing"
        if column.categories:
            texts = (text if _PLAIN.fullmatch(text) else repr(text) for text in column.categories)
            return f"{column} ({', '.join(texts)})"
        return f"{column}, rounded to integers" if column in self.rounded_to_integers else str(column)

    def _average(self) -> str:
        sheet, unit = self.sheet, 10 ** self.sheet.columns[0].places
        words = f"The sum of one vector from each of at least {self.proposal.least} of {len(self.own)} owners."
        words += (
            f" Each owner scales its vector down to a length of at most {sheet.clip / unit:g}." if sheet.clip else ""
        )
        return words + (
            f" Each owner adds Gaussian noise with standard deviation {self.deviation / unit:g}."
            if sheet.epsilon_milli
            else ""
        )

    def _study(self) -> str:
        if self._expansion and self.sheet.outline:
            count = plural(sum(self._expansion.results.values()), "number")
            words = f"The {count} below, up to constant factors, and what follows from them."
            if self.noise:
                return (
                    f"{words} The owners add noise for epsilon {self.noise.epsilon_milli / 1000:g}. The noise of a "
                    "mean is about that of its sum, divided by its rows."
                )
            unit = "people" if any(one.rows_max for one in self._proposed.values()) else "rows"
            return f"{words} The operators suppress each that rests on fewer than {self.sheet.outline.min_rows} {unit}."
        terms = sorted(self.sums, key=lambda term: (len(term), term))
        shown = ", ".join(" * ".join(self.columns[at].name for at in term) for term in terms)
        return f"At most these {len(terms)} sums over all rows, and what follows from them: {shown}."

    def _reveals(self, position: int) -> str:
        if self.is_average:
            return self._reveals_of_average()
        if self._expansion:
            warnings = list_warnings(
                self._expansion.operations,
                has_one_row=self.shapes[position] == (1,),
                is_matched=bool(self.sheet.key),
                parameters_from=self._list_parameter_owners(position),
            )
            return " ".join(warnings)
        own = set(self.own[position])
        yours = [set(term) for term in self.sums if own & set(term)]
        words = f"The proposer can learn {len(yours)} sums with your columns, exactly and without noise."
        if any(len(term & own) > 1 for term in yours):
            words += " Some multiply your columns, so a rare value in one column can reveal the rest of its row."
        if not (mixed := sum(not term <= own for term in yours)):
            return f"{words} Anyone who knows all your other rows can compute the remaining one."
        # The text states bits first: its count of values rests on the proposer's ranges, which may be too wide.
        bits, values = mixed * self._bits_of_mixed_sum, len(own) * self.shapes[position][0]
        width = min(max(1, (self.columns[at].high - self.columns[at].low).bit_length()) for at in own)
        return (
            f"{words} {mixed} of them mix your columns with those of others. An owner that lies about its own columns "
            f"can aim these at single rows. THE PROPOSER COULD THEN READ {bits:,} BITS OF YOUR TABLE, unnoticed: "
            f"{min(values, bits):,} yes-or-no answers, or about {min(values, -(-bits // width)):,} values that span "
            "their whole range. Values that are easy to guess take fewer bits."
        )

    def _reveals_of_average(self) -> str:
        sheet, others = self.sheet, self.least_others - 1
        words = f"The proposer can learn the sum of your vector and as few as {others} other(s), whom it may choose."
        if not sheet.epsilon_milli:
            return (
                f"{words} If those owners collude with the proposer, or are its own keys, THE PROPOSER READS YOUR "
                "VECTOR."
            )
        epsilon = sheet.epsilon_milli / 1000
        return (
            f"{words} The noise gives epsilon {epsilon:g}{' (weak)' if epsilon > 10 else ''} and delta {DELTA:g} for "
            "your whole vector, if those owners add their noise. If they collude with the proposer, only your own "
            f"noise hides you, which is 1/{self.least_others} of that variance."
        )


def require_min_rows(min_rows: int) -> int:
    if not (isinstance(min_rows, int) and MIN_ROWS <= min_rows <= VALUE_ELEMENTS_MAX):
        limit = f"{MIN_ROWS} to {VALUE_ELEMENTS_MAX:,}"
        message = f"{min_rows} is not a possible minimum number of rows"
        raise InvalidField(message, field="min-rows", limit=limit, fix="pass an integer within the limit")
    return min_rows


def _require_readable(columns: list[str], categories: list[str]) -> None:
    """Refuse text that could pass for a part of the summary. Categories are shown in quotes, so they may have more."""
    problems = [(name, "letters, digits, spaces and . % / -") for name in columns if not _PLAIN.fullmatch(name)]
    problems += [
        (text, "printable characters")
        for text in categories
        if not (text.isprintable() and 0 < len(text) <= _NAME_LENGTH_MAX)
    ]
    if problems:
        name, allowed = problems[0]
        message = f"the name {name[:_NAME_LENGTH_MAX]!r} in the proposal is too long or has special characters"
        fix = f"the proposer must rename it, with 1 to {_NAME_LENGTH_MAX} {allowed}"
        raise BadProposal(message, field="proposal", fix=fix)


def _require(holds: bool, reason: str) -> None:
    if not holds:
        raise BadProposal(reason, field="proposal", fix="ask the proposer for a new proposal")
