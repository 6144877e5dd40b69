"""A bundle is rerun in the edition that it names, or not at all."""

import msgspec
import pytest
from tests.support.verification.bundle_specimens import files_of, forged

from quorate import __version__
from quorate.bundle.format import WasmRuntime
from quorate.bundle.reader import Bundle
from quorate.bundle.signatures import Signer
from quorate.errors import OtherVersion
from quorate.execute.native.editions import EDITIONS, find_edition
from quorate.execute.runtimes import known_starters
from quorate.publishing import open_editions
from quorate.publishing.recipe_runs import RecipeRun, draft_run, require_known_edition

UNKNOWN = "environment " + "0" * 16
AUTHOR = Signer("did:key:author", True, "made", "2026-12-30T08:00:00Z", "intel", "")


def run_in(entry):
    files = forged(files_of("signed"), edit=lambda recipe: recipe["runtime"].update(edition=entry))
    bundle = Bundle.in_memory(files, None)
    return RecipeRun(bundle.recipe, bundle.read_inputs(), bundle.read_stdin())


@pytest.mark.parametrize("edition", EDITIONS[1:], ids=lambda edition: str(edition.number))
def test_a_rerun_takes_the_edition_of_its_recipe(edition):
    run = run_in(edition.entry())
    require_known_edition(run.recipe, [AUTHOR])
    assert draft_run(run).program.entry == edition.entry()


def test_an_unknown_edition_is_never_replaced_by_a_known_one():
    with pytest.raises(OtherVersion, match=UNKNOWN):
        draft_run(run_in(UNKNOWN))
    known = EDITIONS[1].entry()
    assert [find_edition(entry) for entry in (f"{known} amd", f"{known} arm", known[:-1])] == [EDITIONS[1], None, None]


@pytest.mark.parametrize(
    ("signers", "fix"),
    [
        ([{"release": "10.0.0"}], f"install Quorate 10.0.0, which signed the bundle; this is {__version__}"),
        ([{"release": "9.0.0", "agrees": False}, {"release": "8.0.0"}], "install Quorate 8.0.0"),
        ([{"release": __version__}], f"install the released Quorate {__version__}; if that lacks it too"),
        ([{"release": "9.0.0 from example.org"}], "ask the author which release"),
        ([], "ask the author which release"),
    ],
)
def test_an_unknown_edition_names_the_release_that_is_needed(signers, fix):
    with pytest.raises(OtherVersion) as raised:
        require_known_edition(run_in(UNKNOWN).recipe, [msgspec.structs.replace(AUTHOR, **one) for one in signers])
    assert fix in raised.value.fix


@pytest.mark.parametrize("edition", EDITIONS[1:], ids=lambda edition: str(edition.number))
def test_only_an_open_edition_gets_a_warning(edition, monkeypatch):
    monkeypatch.delenv(open_editions.VARIABLE)
    labels = []
    open_editions.warn_of_open_edition(run_in(edition.entry()).recipe, lambda label, _: labels.append(label))
    assert labels == ([] if edition.release else ["warning"])


def test_a_changed_starter_for_webassembly_counts_as_an_open_edition(tmp_path, monkeypatch):
    released = next(iter(known_starters.load_starters().values()))
    changed = msgspec.structs.replace(released, head="# A comment.")
    monkeypatch.setattr(known_starters, "UNRELEASED", tmp_path / "unreleased.json")
    known_starters.UNRELEASED.write_bytes(msgspec.json.encode(changed))
    for starter in (released, changed):
        recipe = msgspec.structs.replace(run_in(UNKNOWN).recipe, runtime=WasmRuntime("0" * 64, starter.id, "{}"))
        assert open_editions.uses_open_edition(recipe) == (starter is changed)
