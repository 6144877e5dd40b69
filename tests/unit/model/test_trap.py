"""Rule R5: which outcomes may agree. The words are signed, so they are pinned here one by one."""

from quorate.model.runs.trap import FAILURES, VOTABLE, RunStatus, is_votable


def test_every_status_is_votable_or_a_failure_and_none_is_both():
    assert set(RunStatus) == VOTABLE | FAILURES
    assert not VOTABLE & FAILURES


def test_votable_words_are_pinned():
    assert sorted(VOTABLE) == [
        "aborted",
        "bad_conversion",
        "contract_trap",
        "disk_limit",
        "division_by_zero",
        "file_limit",
        "indirect_call",
        "integer_overflow",
        "memory_limit",
        "nonzero_exit",
        "not_given",
        "out_of_bounds",
        "out_of_fuel",
        "output_limit",
        "proof_too_long",
        "stopped",
        "success",
        "uncaught_exception",
        "unreachable",
        "unresolved",
    ]


def test_failures_never_vote():
    for word in ("wall_clock", "cpu_share", "compile_clock", "native_stack_overflow", "worker_death", "cancelled"):
        assert word in FAILURES
        assert not is_votable(word)


def test_a_word_outside_the_vocabulary_is_no_vote():
    assert not is_votable("timeout")
    assert not is_votable("")
    assert not is_votable("SUCCESS")
