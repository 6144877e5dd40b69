"""A bundle reveals no secret and no withheld file, not even through a copy, a digest or a seed."""

import dataclasses
import gzip
from types import SimpleNamespace

import pytest
from cryptography.hazmat.primitives import serialization
from msgspec.structs import replace
from tests.support.verification.bundle_specimens import KEY, files_of, in_webassembly, packed

from quorate.bundle.format import InputFile, Opening, RecipeStart, decode_recipe, sha256_of
from quorate.bundle.large_folder import stamp_file
from quorate.errors import PolicyRefused, WrongKey
from quorate.publishing.leaks import texts
from quorate.publishing.private_data import withholding
from quorate.publishing.private_data.disclosure import PublicFile, require_numba_consent
from quorate.publishing.private_data.secret_settings import list_arguments, require_no_secret_arguments
from quorate.publishing.recipe_runs import RecipeRun

RECIPE = decode_recipe(files_of("signed")["recipe.json"])
DIARY = b"Ada has counted the eggs in each nest by the river,\nand has told nobody where they are.\n"
SALTS = {"diary.txt": "1" * 64}
ADDRESS = "https://ada:Xk29fjq0Lm@db.test/study"
PEM = KEY.private_bytes(serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
COPIES = {
    "equal": DIARY,
    "embedded": b"before" + DIARY + b"after",
    "gzip": gzip.compress(DIARY),
    "zip": packed({"a": b"other", "b": DIARY}),
}


def make_run(files=(), stdin=b"", salts=SALTS, **recipe):
    files = {"diary.txt": DIARY, **dict(files)}
    inputs = tuple(InputFile(path, sha256_of(content), len(content)) for path, content in sorted(files.items()))
    run = RecipeRun(replace(RECIPE, inputs=inputs, **recipe), files, stdin)
    return withholding.withhold(run, salts)


def test_neither_digest_nor_size_confirms_a_guess():
    first = make_run().recipe
    second = make_run(salts={"diary.txt": "2" * 64}).recipe
    assert first.inputs[0].size_bytes is None
    assert first.inputs[0].sha256 != second.inputs[0].sha256


def test_only_the_opening_with_the_right_salt_and_seeds_restores_them():
    run = make_run().with_starts([RecipeStart("a" * 64, 5000), RecipeStart("b" * 64, 9000)])
    salts = {withholding.SEEDS_PATH: "3" * 64}
    hidden, seeds = withholding.withhold_seeds(run, salts)
    assert (hidden.recipe.withholds_seeds, [start.seed for start in hidden.starts]) == (True, [*seeds])
    assert withholding.withhold_seeds(run, {withholding.SEEDS_PATH: "4" * 64})[1].keys() != seeds.keys()
    assert withholding.open_seeds(hidden, Opening("quorate opening 2", salts, seeds)) == run
    swapped = {name: listed[::-1] for name, listed in seeds.items()}
    for wrong in ((salts, {}), ({}, seeds), (salts, swapped)):
        with pytest.raises(WrongKey, match="does not have the seeds"):
            withholding.open_seeds(hidden, Opening("quorate opening 2", *wrong))


def test_webassembly_cannot_withhold():
    runtime = decode_recipe(in_webassembly(files_of("signed"))["recipe.json"]).runtime
    with pytest.raises(PolicyRefused, match="cannot withhold"):
        make_run(runtime=runtime)


def test_salts_are_random_private_and_kept_for_earlier_bundles(tmp_path):
    opening = tmp_path / "study.opening"
    salts = withholding.choose_salts(opening, ["a", "b"])
    assert salts["a"] != salts["b"]
    withholding.write_opening(opening, salts, {})
    assert opening.stat().st_mode & 0o077 == 0
    assert withholding.choose_salts(opening, ["a"]) == salts


def test_a_damaged_opening_is_not_replaced_by_new_salts(tmp_path):
    (tmp_path / "study.opening").write_text("{")
    with pytest.raises(WrongKey, match="not a valid opening"):
        withholding.choose_salts(tmp_path / "study.opening", ["a"])


def test_a_withheld_file_with_other_line_endings_is_refused_as_such():
    with pytest.raises(WrongKey, match="other line endings"):
        withholding.require_withheld_file(make_run().recipe.inputs[0], DIARY.replace(b"\n", b"\r\n"), SALTS)


@pytest.mark.parametrize(
    ("given", "words"),
    [
        ({"files": {".env": b"N=1"}}, ".env seems to contain a key"),
        ({"files": {"notes.txt": PEM}}, "notes.txt seems to contain a key"),
        ({"files": {"notes.txt": ADDRESS.encode()}}, "notes.txt has a password"),
        ({"stdin": ADDRESS.encode()}, "standard input has a password"),
        ({"variables": (f"SOURCE={ADDRESS}",)}, "SOURCE has a password"),
        ({"variables": ("LAB_API_KEY=1",)}, "seems to contain a secret"),
        ({"files": {"fit.py": b"code"}, "salts": {"fit.py": "1" * 64}}, "fit.py is code"),
    ],
)
def test_public_secrets_and_hidden_code_are_refused(given, words):
    with pytest.raises(PolicyRefused, match=words):
        withholding.require_no_secret_inputs(make_run(**given))


def test_the_arguments_of_later_steps_are_searched():
    (step,) = RECIPE.runtime.settings.steps
    run = make_run().with_native_settings(steps=(step, replace(step, arguments=(ADDRESS,))))
    with pytest.raises(PolicyRefused, match="an argument has a password"):
        require_no_secret_arguments(list_arguments(run.recipe), (), "the bundle")


def test_a_withheld_file_may_hold_a_key():
    withholding.require_no_secret_inputs(make_run({"diary.txt": PEM}))


@pytest.mark.parametrize("form", COPIES)
def test_a_copy_is_found_in_each_public_part(form, tmp_path):
    copy = COPIES[form]
    run = make_run()
    for arguments in (
        [make_run({"a": copy})],
        [dataclasses.replace(run, stdin=copy)],
        [run, copy],
        [run, b"", {"a": copy}],
    ):
        with pytest.raises(PolicyRefused, match="contains the withheld file"):
            withholding.require_no_copies(*arguments)
    (tmp_path / "large").write_bytes(copy)
    with pytest.raises(PolicyRefused, match="contains the withheld file"):
        withholding.require_no_copies_in_large_file(run, "large", stamp_file(tmp_path / "large"))


@pytest.mark.parametrize("end", [b"", bytes(500)], ids=["at the end", "in the middle"])
def test_a_copy_across_two_late_blocks_of_a_large_file_is_found(end, monkeypatch):
    monkeypatch.setattr(texts, "SEARCHED_BYTES_MAX", 1)
    file = SimpleNamespace(read_blocks=lambda: [bytes(500) + DIARY[:-1], DIARY[-1:] + end], place="")
    with pytest.raises(PolicyRefused, match="contains the withheld file"):
        withholding.require_no_copies_in_large_file(make_run(), "large", file)


def test_a_short_file_counts_as_copied_only_as_a_whole():
    run = make_run({"diary.txt": b"42"})
    withholding.require_no_copies(run, b"3.142")
    with pytest.raises(PolicyRefused):
        withholding.require_no_copies(run, b"42")


def test_a_withheld_file_that_the_run_has_changed_is_not_published_as_an_output():
    with pytest.raises(PolicyRefused, match="has written to"):
        withholding.require_no_copies(make_run(), b"", {"diary.txt": DIARY[1:]})


def test_the_cache_of_numba_needs_consent():
    files = [PublicFile("cache/fit/sum.nbc", None, b"", False)]
    with pytest.raises(PolicyRefused, match="numba may have copied"):
        require_numba_consent(files, ["other"])
    require_numba_consent(files, ["cache"])


def test_a_run_that_withholds_nothing_keeps_its_seed():
    assert make_run(salts={}).recipe.runtime == RECIPE.runtime
