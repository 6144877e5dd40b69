"""The handlers of WASI 0.2, called as the linker calls them, but without a guest."""

from __future__ import annotations

import pytest
from tests.support.programs.wasi_guest import CallingGuest

from quorate.execute.engine import RunEnd
from quorate.execute.wasm.components import filesystem, network, streams
from quorate.execute.wasm.components.filesystem import Descriptor
from quorate.execute.wasm.components.session import ComponentSession
from quorate.execute.wasm.components.values import Enum, Option, Result, Variant
from quorate.execute.wasm.wasi.abi import CallRefused
from quorate.execute.wasm.wasi.meter import GuestStopped
from quorate.model.runs.trap import RunStatus
from quorate.model.runs.workspace import RunFile

NONE, FOLLOW = frozenset[str](), frozenset({"symlink-follow"})
BOTH, CREATE = frozenset({"read", "write"}), frozenset({"create"})


@pytest.fixture
def root() -> Descriptor:
    guest = CallingGuest({"sent": b"0123456789"})
    session = ComponentSession(guest.session.task, guest, guest.memory, (), None)
    [(directory, name)] = filesystem.FUNCTIONS["filesystem/preopens#get-directories"](session)
    assert name == "/"
    return directory


def error_of(call, *operands) -> str:
    with pytest.raises(CallRefused) as raised:
        call(*operands)
    return filesystem.ERROR_CODES[raised.value.errno]


def files_of(root: Descriptor) -> tuple[RunFile, ...]:
    return root.session.finish(RunEnd(RunStatus.SUCCESS, 0)).files


def test_names_are_made_moved_linked_and_removed(root: Descriptor) -> None:
    root.create_directory_at("out")
    directory = root.open_at(NONE, "out", frozenset({"directory"}), NONE)
    root.link_at(NONE, "sent", directory, "copy")
    root.symlink_at("out/copy", "link")
    assert root.readlink_at("link") == "out/copy"
    assert root.stat_at(NONE, "link")["type"] == Enum("symbolic-link")
    assert root.metadata_hash_at(FOLLOW, "link") == root.open_at(NONE, "sent", NONE, NONE).metadata_hash()
    assert error_of(root.remove_directory_at, "out") == "not-empty"
    directory.rename_at("copy", root, "moved")
    root.remove_directory_at("out")
    root.unlink_file_at("link")
    assert files_of(root) == (RunFile("moved", b"0123456789"),)


@pytest.mark.parametrize(
    ("path", "error"),
    [("absent", "no-entry"), ("../up", "not-permitted"), ("sent/x", "not-directory"), ("x" * 5_000, "name-too-long")],
    ids=["absent", "outside", "file", "long"],
)
def test_a_wrong_path_gets_its_error_code(root: Descriptor, path: str, error: str) -> None:
    assert error_of(root.open_at, NONE, path, NONE, NONE) == error


def test_a_descriptor_allows_only_what_it_was_opened_for(root: Descriptor) -> None:
    reading = root.open_at(NONE, "sent", NONE, NONE)
    assert (reading.get_flags(), root.get_flags()) == ({"read"}, {"read", "mutate-directory"})
    assert error_of(reading.write_via_stream, 0) == "bad-descriptor"
    assert error_of(reading.set_size, 0) == "invalid"
    assert error_of(root.read_via_stream, 0) == "is-directory"
    assert error_of(root.open_at(NONE, "sent", NONE, frozenset({"write"})).read, 1, 0) == "bad-descriptor"


def test_reads_and_writes_at_offsets(root: Descriptor) -> None:
    file = root.open_at(NONE, "sent", NONE, BOTH)
    assert (file.write(b"ab", 11), file.write(b"", 99)) == (2, 0)
    assert [file.read(9, 9), file.read(9, 13), file.read(0, 0)] == [(b"9\0ab", False), (b"", True), (b"", False)]
    source, target = file.read_via_stream(1), root.open_at(NONE, "new", CREATE, BOTH).write_via_stream(0)
    assert (source.skip(1), target.splice(source, 3)) == (1, 3)
    target.write_zeroes(1)
    file.set_size(2)
    assert files_of(root) == (RunFile("new", b"234\0"), RunFile("sent", b"01"))


def test_a_stream_keeps_a_removed_file_and_its_memory(root: Descriptor) -> None:
    file = root.open_at(NONE, "scratch", CREATE, BOTH)
    file.write(bytes(1_000), 0)
    stream = file.read_via_stream(0)
    file.drop()
    root.unlink_file_at("scratch")
    held = root.session.meter._files_bytes
    assert stream.read(2_000) == bytes(1_000)
    stream.drop()
    assert root.session.meter._files_bytes == held - 1_000


def test_closing_the_resume_file_hands_out_a_save(root: Descriptor) -> None:
    class Taker(list):
        take = list.append

        def has_notice(self) -> bool:
            return False

        def wants_save(self) -> bool:
            return True

    saves = root.session.taker = Taker([None])
    file = root.open_at(NONE, "resume", CREATE, BOTH)
    file.write(b"step 3", 0)
    file.drop()
    assert [file.content for file in saves[1].files] == [b"step 3"]


def test_too_many_zeroes_end_the_run(root: Descriptor) -> None:
    stream = root.open_at(NONE, "dev/null", NONE, BOTH).write_via_stream(0)
    stream.write_zeroes(stream.check_write())
    with pytest.raises(GuestStopped):
        stream.write_zeroes(stream.check_write() + 1)


def test_a_request_is_built_and_finds_no_destination(root: Descriptor) -> None:
    session = root.session
    headers = network.Fields(session, [("Accept", b"a"), ("Other", b"b")])
    headers.set("accept", [b"c"])
    request = network.OutgoingRequest(session, headers)
    request.other_method("set-authority", Option("host"))
    assert [request.other_method(name) for name in ("authority", "scheme", "method")] == [
        Option("host"),
        Option(),
        Variant("get"),
    ]
    copy = request.headers()
    assert copy.entries() == [("Other", b"b"), ("accept", b"c")]
    copy.drop()
    future = network.FUNCTIONS["http/outgoing-handler#handle"](session, request, Option())
    assert future.get() == Option(Result(True, Result(False, Variant("destination-unavailable"))))
    assert list(session.resources.values()) == [root, future]
    assert session.meter._files_bytes == 0


def test_a_socket_takes_options_and_never_gets_an_address(root: Descriptor) -> None:
    socket = network.TcpSocket(root.session, "ipv6")
    socket.other_method("set-hop-limit", 3)
    with pytest.raises(streams.CallFailed) as raised:
        socket.other_method("local-address")
    assert (raised.value.payload, socket.address_family()) == (Enum("invalid-state"), Enum("ipv6"))
