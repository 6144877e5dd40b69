"""What the client does with a run that has tried to use the network: the stop, the consent, and the request."""

from __future__ import annotations

from types import SimpleNamespace

import pytest
from tests.support.fakes.download_server import RATES, serving

from quorate.client.drafting import http_fetch
from quorate.client.drafting.http_fetch import fetch, is_public
from quorate.client.drafting.unsent_files import INDEX, with_downloads
from quorate.client.local.missing_file_reruns import RunAllowance
from quorate.client.records.draft_origin import Origin, Unsent
from quorate.client.records.network_attempts import list_attempts
from quorate.client.records.run_record_check import RunRecord
from quorate.client.results.array_elements import Element
from quorate.errors import TooLarge, UnsentFiles
from quorate.guest.starter import for_socket
from quorate.publishing.reruns.checkouts import check_network_attempts
from quorate.scripts.request import RunRequest


@pytest.fixture
def server():
    with serving() as server:
        yield server


def request_for(url: str, own_words: str = "", **options) -> RunRequest:
    request = RunRequest(program="a.py", command_with=" ".join, **options)
    return with_downloads(request, "a.py", [Unsent("", url, network="url")], own_words)


def test_only_addresses_on_the_internet_are_public() -> None:
    private = "127.0.0.1 0.0.0.0 10.1.2.3 172.16.0.1 192.168.0.1 169.254.1.1 100.64.0.1 224.0.0.1 240.0.0.1 :: ::1 "
    private += "fe80::1%1 fc00::1 fec0::1 ff0e::1 ::ffff:127.0.0.1 ::10.0.0.1 64:ff9b::10.0.0.1 2002:a00:1::"
    assert list(filter(is_public, private.split())) == []
    assert all(map(is_public, ["11.0.0.1", "2a00::1", "::ffff:11.0.0.1", "64:ff9b::11.0.0.1"]))


def test_a_private_server_gets_no_request_without_its_own_option(server) -> None:
    with pytest.raises(UnsentFiles, match=r"127\.0\.0\.1 is a loopback.*--fetch-private"):
        request_for(f"{server.url}/rates.csv", fetch="internet", readers="")
    assert server.seen == []


def test_the_address_is_checked_again_after_a_redirect(server, monkeypatch) -> None:
    verdicts = iter([True, False])
    monkeypatch.setattr(http_fetch, "is_public", lambda address: next(verdicts))
    with pytest.raises(UnsentFiles, match=r"rates\.csv was not fetched"):
        fetch(f"{server.url}/moved", 100, allows_private=False)
    assert [path for path, _ in server.seen] == ["/moved"]


def test_no_cookie_is_sent_or_stored(server) -> None:
    moved, rates = fetch(f"{server.url}/moved", 100, allows_private=True)
    assert (moved.location, rates.body) == (rates.url, RATES)
    assert b"secret" not in moved.head + rates.head
    assert set(server.seen[1][1]) == {"Host", "User-Agent", "Accept", "Accept-Encoding", "Connection"}


@pytest.mark.parametrize(
    ("path", "said"),
    [
        ("/absent", "status 404"),
        ("/short", "ended early"),
        ("/encoded", "has encoded"),
        ("/circle", "more than 5 times"),
        ("/moved?file:///rates.csv", "not plain"),
        ("/moved?http://ada:secret@127.0.0.1:{port}/", "not plain"),
    ],
)
def test_a_failed_download_is_a_stop(server, path: str, said: str) -> None:
    with pytest.raises(UnsentFiles, match=said):
        fetch(server.url + path.format(port=server.server_port), 100, allows_private=True)


def test_size_and_time_are_bounded(server, monkeypatch) -> None:
    with pytest.raises(TooLarge):
        fetch(f"{server.url}/rates.csv", len(RATES) - 1, allows_private=True)
    with pytest.raises(TooLarge):
        fetch(f"{server.url}/negative", len(RATES) - 1, allows_private=True)
    monkeypatch.setattr(http_fetch, "REQUEST_SECONDS_MAX", 0.05)
    with pytest.raises(UnsentFiles, match="timed out"):
        fetch(f"{server.url}/stalled", 100, allows_private=True)


def test_nothing_is_fetched_on_the_word_of_the_providers_alone(server) -> None:
    url, questions = f"{server.url}/rates.csv", []
    with pytest.raises(UnsentFiles, match="only the providers report"):
        request_for(url, f"'{server.url}/other'", fetch="anywhere")
    with pytest.raises(UnsentFiles, match="only the providers report"):
        request_for(url, "'http://127.0.0.1/rates.csv'", fetch="internet")
    with pytest.raises(UnsentFiles, match="--fetch"):
        request_for(url, f"'{url}'", ask=questions.append)
    assert url in questions[0]
    assert server.seen == []
    assert request_for(url, f"'{url}'", fetch="anywhere").downloads[INDEX] == f"1\t1\t{url}\n".encode()


def test_a_redirect_that_may_hold_a_token_is_announced(server) -> None:
    notes = []
    request_for(f"{server.url}/moved?/rates.csv?token=1", fetch="anywhere", readers="", note=notes.append)
    assert "access token" in notes[-1]


def test_fetching_without_a_question_pays_for_three_runs_at_most() -> None:
    allowance, request = (
        RunAllowance(None, [], []),
        RunRequest(program="a.py", fetch="internet", downloads={INDEX: b""}),
    )
    assert [allowance.next_budget(request) for _ in range(2)] == [None, None]
    with pytest.raises(UnsentFiles, match=r"each of 3 runs.*download its files"):
        allowance.next_budget(request)


def test_a_rerun_may_try_only_what_the_published_run_tried() -> None:
    records = (b"random\0\0", b"hosts\0example.org\0")
    quiet, trying = (SimpleNamespace(record=record, files={}, cpu_ms=0) for record in records)
    recipe = SimpleNamespace()  # the record of the published run decides without it
    assert check_network_attempts(recipe, trying, quiet, is_changed=True) == []
    assert "like the published run" in check_network_attempts(recipe, trying, trying, is_changed=True)[0]
    with pytest.raises(UnsentFiles, match=r"example\.org"):
        check_network_attempts(recipe, quiet, trying, is_changed=True)


def test_an_attempt_is_named_once_and_a_malformed_address_is_never_offered() -> None:
    record = {
        "downloads": ["http://a.invalid:81/x", "http://ada:secret@b.invalid/", "http://b.invalid/\nx"],
        "hosts": ["a.invalid", "b.invalid"],
        "sockets": ["Python"],
    }
    found = [(each.network, each.source) for each in list_attempts(record.__getitem__)]
    assert found == [("url", "http://a.invalid:81/x"), ("host", "b.invalid")]


def test_a_lookup_is_recorded_only_if_it_would_ask_another_machine(monkeypatch) -> None:
    noted = []
    monkeypatch.setattr(for_socket, "note", lambda kind, text: noted.append(text))
    stand_in = SimpleNamespace(socket=type("socket", (), {}), getaddrinfo=lambda *_: [], create_connection=print)
    for_socket.adapt(stand_in)
    for host in (None, "localhost", "job", "10.0.0.1", b"a.invalid", "intranet"):
        stand_in.getaddrinfo(host, 80)
    assert noted == ["a.invalid", "intranet"]


def test_a_stored_result_needs_the_acceptance_of_the_user() -> None:
    parts = [Element(0, "success", 0, b"", record=b"hosts\0a.invalid\0")]
    record = RunRecord(Origin(folder=b"", sent=(), read_ns=0, script="a.py"), parts)
    with pytest.raises(UnsentFiles, match=r"a\.py tried to reach a\.invalid.*quorate result --allow no-network"):
        record.require_complete(None)
    record.accept([], skips_missing=True)
    with pytest.raises(UnsentFiles, match="add --allow no-network"):
        record.require_complete(None)
    assert (record.lacked(), record.name_acceptance().as_words()) == (["a.invalid"], ["--allow", "no-network"])
    record.accept(["no-network"], skips_missing=False)
    record.require_complete(None)
