"""The parts of the dashboard that need no network."""

from __future__ import annotations

import pytest
from tests.support.networks.dashboards import words
from tests.support.programs import guests

from quorate.dashboard import charts
from quorate.dashboard.jinja_pages import html_of
from quorate.dashboard.page import Headline, Page
from quorate.dashboard.pages.submit import price_headline
from quorate.dashboard.results import TEXT_BYTES_MAX, end_of, excerpt
from quorate.dashboard.sign_in import BrowserSession
from quorate.errors import NotSignedIn
from quorate.model.responses.monitoring_views import ProviderView
from quorate.model.responses.views import LedgerView, ValidatorView


def test_a_code_lasts_a_minute_and_until_the_next_one() -> None:
    now = [0.0]
    keeper = BrowserSession(lambda: now[0])
    replaced, code = keeper.new_code(), keeper.new_code()
    now[0] = 60
    for wrong in (replaced, "", "\ud800"):
        with pytest.raises(NotSignedIn):
            keeper.admit(wrong)
    keeper.require(*keeper.admit(code))
    with pytest.raises(NotSignedIn):
        keeper.admit(code)
    late, now[0] = keeper.new_code(), 120.1
    with pytest.raises(NotSignedIn, match="60 s"):
        keeper.admit(late)


def test_long_and_binary_output_says_what_is_left_out() -> None:
    assert excerpt("€".encode() * TEXT_BYTES_MAX) == ("€" * (TEXT_BYTES_MAX // 3), "The beginning of 24 kB.")
    assert excerpt(b"\xff\x00").text == "ff 00"
    assert end_of(b"a" * TEXT_BYTES_MAX + b"\xff").text.endswith("a\\xff")


def test_a_chart_invents_no_value() -> None:
    assert charts.line([0, 4, None, 2], 30, 8) == "M0 8h0L10 0M30 4h0"
    assert [charts.top(values) for values in ([], [None, 5], [21], [10**18])] == [4, 8, 40, 12 * 10**17]


def test_the_price_of_a_job_that_runs_here_names_no_provider() -> None:
    assert price_headline(guests.spin(1).away().build(), 5).sentence.startswith("This costs at most 0.000005 credits")
    assert price_headline(guests.spin(1).here().build(), 0).sentence == "Your own node runs this, free"


def test_a_simulated_provider_is_marked() -> None:
    numbers = ("absent_since_ms", "busy", "reputation", "slots", "base_micro", "per_mega_fuel_micro", "attempt_micro")
    numbers += ("cpu_cores", "storage_bytes", "bandwidth_bytes_per_s", "fuel_per_s")
    rest = dict.fromkeys(numbers, 1) | dict.fromkeys(("node", "name", "operator", "why", "region"), "<b>")
    rest["device_profile"] = "pi-4"
    one = ProviderView(state="ready", functions=(), privacy=(), capabilities=(), simulated=("sim-<b>",), **rest)
    page = html_of(Page("providers", Headline("good", ""), {"providers": [one]}))
    assert "simulated: sim-<b>" in words(page.decode())
    assert "profile pi-4" in words(page.decode())


def test_a_ledger_of_validators_names_the_one_that_is_missing() -> None:
    seats = (ValidatorView("ab" * 32, "", "north", 1_000, False),)
    facts = {"ledger": LedgerView("validators", 2, seats, 0, "", "", 0), "account": None, "paid": ()}
    facts["channels"] = ()
    facts["network"] = {"name": "n", "network": "", "ledger_height": 7}
    facts["counts"] = {"escrow_micro": 0, "total": {"paid_micro": 0}}
    page = html_of(Page("ledger", Headline("bad", ""), facts)).decode()
    assert words(page, "validators").endswith("abababababab north not reached 1,000")
