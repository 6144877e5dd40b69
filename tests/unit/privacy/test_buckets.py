"""The steps in which the processor time of a native script is billed."""

from quorate.privacy.claims import bucket, fine_bucket


def test_a_fine_step_adds_at_most_an_eighth_and_shows_three_more_bits() -> None:
    for amount in (*range(5_000), 2**40 + 1):
        assert amount <= fine_bucket(amount) <= min(amount * 9 // 8, bucket(amount, 1))
    assert len({fine_bucket(amount) for amount in range(1025, 2049)}) == 8
