"""The held file that goes into a sum over sites is an untrusted script's output."""

from decimal import Decimal

import pytest

from quorate.errors import BadTable
from quorate.products.requests.client.sites import NUMBERS_BYTES_MAX, parse_numbers

pytestmark = pytest.mark.slow


def test_numbers_are_read_exactly_and_row_by_row():
    assert parse_numbers("sums.csv", b"1,-0.10\r\n2.5e3,0\r\n") == [1, Decimal("-0.1"), 2500, 0]
    assert len(parse_numbers("sums.csv", b"1\n" * (NUMBERS_BYTES_MAX // 2))) == NUMBERS_BYTES_MAX // 2


@pytest.mark.parametrize(
    "content",
    [b"", b"n\n1", b"1,2\n3", b"1\n\n2", b"1,", b"nan", b"inf", b"1_0", b"1 2", b"1e9999", "٣".encode(), b"\x93NUMPY"],
)
def test_anything_else_is_rejected(content):
    with pytest.raises(BadTable):
        parse_numbers("sums.csv", content)


def test_a_larger_file_is_rejected():
    with pytest.raises(BadTable, match="too large"):
        parse_numbers("sums.csv", b"1\n" * (NUMBERS_BYTES_MAX // 2) + b"1")
