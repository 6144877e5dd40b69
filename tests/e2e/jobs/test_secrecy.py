"""Nothing of a private input or output is on the wire or in any file but the client's (protocol R1, S-D2, S-C7).

Everything that any node hands to the transport is captured in plain, before TLS; every file of every process but the
client's is read after the job. The same search finds a public job's bytes, so that it can be believed.
"""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator
from pathlib import Path

import pytest
from tests.support.networks.network import Network, files_below
from tests.support.networks.secrets_of import secrets_under
from tests.support.programs import guests
from tests.support.transport.capture import WINDOW_BYTES, read_wire_log, shared_windows

from quorate import Quorate

pytestmark = pytest.mark.slow

WIRE_LOG = True
INPUT_BYTES = 4096
PIECE_BYTES, WORD_BYTES = 4096, 4


def fold(data: bytes) -> bytes:
    out = bytearray(64)
    for at, byte in enumerate(data):
        out[at % 64] ^= byte
    return bytes(out)


def on_the_wire(network: Network) -> list[bytes]:
    return [payload for name in network.ids if name != "client" for payload in wire_of(network, name)]


def wire_of(network: Network, name: str) -> list[bytes]:
    return read_wire_log(network.home / name / "wire.log")


def in_files(network: Network) -> list[bytes]:
    shared_memory = files_below(Path("/dev/shm"))
    return [contents(path) for path in (*network.files_but_of_client(), *shared_memory)]


def contents(path: Path) -> bytes:
    try:
        return path.read_bytes()
    except OSError:
        return b""  # it was there a moment ago


def pieces_near(secrets: list[bytes], places: list[bytes]) -> Iterator[bytes]:
    """The pieces of `places` that could hold a window of a secret. Every window covers one aligned word, and it is
    ten times cheaper to look only at those. The pieces overlap, so each window lies whole in one of them."""
    shifted = (secret[shift:] for secret in secrets for shift in range(WORD_BYTES))
    wanted = {word for data in shifted for word in words_of(data)}
    for place in places:
        for at in range(0, len(place), PIECE_BYTES):
            piece = place[at : at + PIECE_BYTES + WINDOW_BYTES]
            if not wanted.isdisjoint(words_of(piece)):
                yield piece


def words_of(data: bytes) -> Iterable[int]:
    return memoryview(data)[: len(data) // WORD_BYTES * WORD_BYTES].cast("I")


def windows_in(secrets: Iterable[bytes], places: list[bytes]) -> int:
    sought = list(secrets)
    pieces = set(pieces_near(sought, places))
    return sum(len(shared_windows(secret, pieces)) for secret in sought)


@pytest.mark.parametrize("size", [PIECE_BYTES + 1, 2 * PIECE_BYTES])
def test_the_search_finds_one_window_wherever_it_lies(size: int) -> None:
    secret = bytes(range(1, 17))
    for offset in range(len(secret) - WINDOW_BYTES + 1):
        window = secret[offset : offset + WINDOW_BYTES]
        for at in (*range(WORD_BYTES), *range(PIECE_BYTES - WINDOW_BYTES, PIECE_BYTES + WINDOW_BYTES)):
            assert windows_in([secret], [(bytes(at) + window).ljust(size, b"\0")]) == 1


@pytest.fixture(scope="module")
def private_bytes(network: Network, client: Quorate) -> tuple[bytes, bytes]:
    """The random input of a private job that has run, and its output."""
    data = os.urandom(INPUT_BYTES)
    assert client.wait(client.submit(guests.private(guests.FOLD, data)), 30).decrypt() == fold(data)
    return data, fold(data)


def test_the_wire_holds_no_window_of_a_private_job(network: Network, private_bytes: tuple[bytes, bytes]) -> None:
    sent = on_the_wire(network)
    assert sum(map(len, sent)) > 10 * INPUT_BYTES, "the capture is not empty"
    assert windows_in(private_bytes, sent) == 0


def test_no_file_holds_a_window_of_a_private_job(network: Network, private_bytes: tuple[bytes, bytes]) -> None:
    files = in_files(network)
    assert len([data for data in files if data]) > 20
    assert windows_in(private_bytes, files) == 0


def test_the_same_search_finds_a_public_job(network: Network, client: Quorate) -> None:
    data = os.urandom(INPUT_BYTES)
    client.wait(client.submit(guests.public(guests.FOLD, data)), 30)
    every = INPUT_BYTES - 7
    sent, files = on_the_wire(network), in_files(network)
    assert windows_in([data], sent) == every
    assert windows_in([data], files) > every - 64, "pages of a store cut some"
    assert windows_in([fold(data)], sent) == 57
    assert windows_in([fold(data)], files) == 57


def test_members_receive_the_input_from_the_node_as_ciphertext_only(
    network: Network, private_bytes: tuple[bytes, bytes]
) -> None:
    """The node that serves the blob never had the key: the windows of the content key are nowhere but at the client."""
    found = [network.keys(view.job) for view in network.client().list() if view.private]
    keys = [secret for one in found for secret in (one.input_secret, one.result_seed, one.out_key)]
    assert len(keys) >= 3
    assert windows_in(keys, on_the_wire(network)) == 0
    assert windows_in(keys, in_files(network)) == 0


def test_logs_and_wire_hold_no_key(network: Network, private_bytes: tuple[bytes, bytes]) -> None:
    keys = secrets_under(network.home)
    assert len(keys) > 20
    logs = [contents(path) for path in network.home.rglob("log.txt")]
    assert windows_in(keys, logs + on_the_wire(network)) == 0
    assert windows_in(keys, [contents(path) for path in network.home.rglob("*.key")]) > 100, "they are in their files"


def test_key_files_are_for_their_owner_alone(network: Network) -> None:
    modes = {path.stat().st_mode & 0o777 for path in network.home.rglob("*.key")}
    assert modes == {0o600}


def test_equal_outputs_of_private_jobs_show_unequal_tags(network: Network, client: Quorate) -> None:
    jobs = [client.submit(guests.private(guests.ANSWER, b"")) for _ in range(2)]
    assert {client.wait(job, 30).decrypt() for job in jobs} == {guests.ANSWER_OUTPUT}
    first, second = (network.result_view(job) for job in jobs)
    assert first.accepted.tag != second.accepted.tag
    assert first.accepted.log_tag != second.accepted.log_tag
    assert not {copy.result_digest for copy in first.delivered} & {copy.result_digest for copy in second.delivered}


def test_equal_outputs_of_public_jobs_show_equal_tags(network: Network, client: Quorate) -> None:
    jobs = [client.submit(guests.public(guests.ANSWER)) for _ in range(2)]
    for job in jobs:
        client.wait(job, 30)
    first, second = (network.result_view(job) for job in jobs)
    assert first.accepted.tag == second.accepted.tag
