"""This committed model gets at least `bar` of these cases right.

The model is linear: four weights and a bias. A case is four features and a label, 0 or 1. Each number has 8 bytes.

The proof holds only for these cases. Somebody other than the model's owner must fix them, after the model was
committed. An owner who knows the cases can fit a model to them.
"""

from mhr import address, export, i64, limits, nat

limits(cycles=1_000_000, arguments=16384)
FEATURES = 4
ROW = 40


@export
def at_least(model: bytes, cases: bytes, bar: nat) -> bool:
    # The owner chooses the model's length. A shorter model would read its weights from the cases.
    assert len(model) == ROW
    assert len(cases) % ROW == 0
    right = 0
    for row in range(len(cases) // ROW):
        total = i64(address(model) + 32)
        for f in range(FEATURES):
            total += i64(address(model) + f * 8) * i64(address(cases) + row * ROW + f * 8)
        if (total > 0) == (i64(address(cases) + row * ROW + 32) == 1):
            right += 1
    return right >= bar
