"""The refusal of a schedule says what is wrong with it."""

import pytest

from quorate.errors import BadText
from quorate.products.clauses.rules.triggers import require_schedule

pytestmark = pytest.mark.slow


@pytest.mark.parametrize(
    ("line", "words"),
    [
        ("@Weekly", r'write "0 0 \* \* SUN"'),
        ("0 0 6 * * *", "5 fields, and has 6"),
        ("*/0 * * * *", "is not a valid minute"),
        ("0 24 * * *", "'24' .* is not a valid hour; limit: 0 to 23"),
        ("0 6 ? * MON", "is not a valid day"),
        ("0 6 * NOV-FEB *", "is not a valid month.* from low to high"),
        ("5 7 * * FRI-SUN", "'FRI-SUN' .* is not a valid weekday.* SAT,SUN"),
        ("0 6 31 4,6 *", "never matches a date; fix: choose a day"),
    ],
)
def test_the_wrong_field_is_named(line: str, words: str) -> None:
    with pytest.raises(BadText, match=words):
        require_schedule(line, "on.every")
