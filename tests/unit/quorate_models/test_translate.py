"""Translation keeps the layout, and what T5 alone would drop."""

import pytest
from tests.support.models.catalogue_models import converted

from quorate_models.translate import Translator

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def translate():
    function = Translator(converted("t5-small"))
    function.load()
    return lambda text, arguments="to=de": function.call(text.encode(), arguments.split(), {}).decode()


def test_wrapped_lines_are_joined_and_the_layout_stays(translate):
    code = "```\nprint(the house)\n```\n"
    text = f"# PREAMBLE\n\nThe river is\nwide. We wait.\n\n{code}- We wait.\n"
    assert translate(text) == f"# Präambel\n\nDer Fluss ist breit. Wir warten.\n\n{code}- Wir warten.\n"
    assert translate("") == ""


def test_front_matter_cells_and_spans_stay(translate):
    form = "---\ntitle: The river\ndraft: no\n---\n| {0} | [{0}](a.md) |\n"
    assert translate(form.format("We wait.")) == form.format("Wir warten.")
    spans = ('[the map](a.md "No. Yes")', "`go. Stop now`", "{{ first name }}")
    answer = translate("We send {} and {} to {}.".format(*spans))
    assert [span for span in ("Wir ", *spans) if span not in answer] == []


def test_a_long_paragraph_loses_no_sentence(translate):
    assert translate("The river is wide. " * 300) == "Der Fluss ist breit. " * 300


def test_unknown_letters_and_numbers_are_kept(translate):
    answer = translate("Mr. Dvořák lives in Łódź and pays £5,000 for 20 m² 😀. The </s> tag ends it.")
    assert [part for part in ("Dvořák lebt in Łódź", "5.000", "20 m² 😀", "</s>") if part not in answer] == []


def test_a_letter_that_the_model_cannot_write_is_marked(translate):
    assert translate("To the left. We sell maize.", "to=fr") == "À gauche. Nous vendons du ma\ufffds."


@pytest.mark.parametrize(
    ("text", "arguments", "cause"),
    [
        ("Hello", "to=es", "to is 'es'; fix: give one of de, fr, ro"),
        ("Hallo", "from=de to=fr", "from is 'de'"),
        ("Hello", "", "to is missing"),
        ("你好", "to=de", "not English"),
    ],
)
def test_other_languages_are_refused(translate, text, arguments, cause):
    with pytest.raises(ValueError, match=cause):
        translate(text, arguments)
