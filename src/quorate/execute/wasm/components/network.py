"""The resources and functions of wasi:sockets and wasi:http, on a machine that is offline.

A guest can create sockets and build requests. Binding, connecting, looking up a name and waiting for a response fail.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, NoReturn

from quorate.execute.wasm.components.session import ComponentSession, Resource
from quorate.execute.wasm.components.streams import AlwaysReady, CallFailed, OutputStream
from quorate.execute.wasm.components.values import U16, Enum, Integer, Option, Result, Variant
from quorate.execute.wasm.wasi.abi import Right
from quorate.execute.wasm.wasi.inodes import StreamInode
from quorate.execute.wasm.wasi.meter import NAME_FUEL
from quorate.execute.wasm.wasi.streams import NULL

OFFLINE_HINT = "the program tried to use the network, but no job has one; send files instead"
_FIELD_BYTES = 192
"""The memory of one header field, beside its name and value."""
Field = tuple[str, bytes]


def _fail_offline(session: ComponentSession, code: str) -> NoReturn:
    session.hint = OFFLINE_HINT
    raise CallFailed(Enum(code))


class Network(Resource):
    name = "network"


class Socket(AlwaysReady):
    """A socket that never gets an address."""

    def __init__(self, session: ComponentSession, family: str) -> None:
        super().__init__(session)
        self._family = family

    def address_family(self) -> Enum:
        return Enum(self._family)

    def is_listening(self) -> bool:
        return False

    def start_bind(self, network: Network, address: Variant) -> None:
        _fail_offline(self.session, "address-not-bindable")

    def start_connect(self, network: Network, address: Variant) -> None:
        _fail_offline(self.session, "remote-unreachable")

    def other_method(self, method: str, *operands: Any) -> None:
        """Accept the setting of an option. Every other method needs an address."""
        if not method.startswith("set-"):
            raise CallFailed(Enum("not-in-progress" if method.startswith("finish-") else "invalid-state"))


class TcpSocket(Socket):
    name = "tcp-socket"


class UdpSocket(Socket):
    name = "udp-socket"


class _HoldsText(Resource):
    """A resource whose text counts towards the guest's memory."""

    _held_bytes = 0

    def drop(self) -> None:
        super().drop()
        self._hold(0)

    def _hold(self, size: int) -> None:
        self.session.meter.hold(size - self._held_bytes)
        self._held_bytes = size


class Fields(_HoldsText):
    """Headers or trailers. Their names are compared without regard to case."""

    name = "fields"

    def __init__(self, session: ComponentSession, entries: Sequence[Field] = ()) -> None:
        super().__init__(session)
        self._replace([(name, value) for name, value in entries])

    def entries(self) -> list[Field]:
        return self._entries

    def clone(self) -> Fields:
        return Fields(self.session, self._entries)

    def get(self, name: str) -> list[bytes]:
        return [value for _, value in self._select(name, matching=True)]

    def has(self, name: str) -> bool:
        return bool(self.get(name))

    def set(self, name: str, values: Sequence[bytes]) -> None:
        self._replace(self._select(name, matching=False) + [(name, value) for value in values])

    def delete(self, name: str) -> None:
        self.set(name, ())

    def append(self, name: str, value: bytes) -> None:
        self._replace([*self._entries, (name, value)])

    def _select(self, name: str, matching: bool) -> list[Field]:
        self.session.meter.pay(NAME_FUEL * len(self._entries) + self._held_bytes)
        wanted = name.encode().lower()  # `str.lower` would depend on the Unicode tables of the provider's Python
        return [field for field in self._entries if (field[0].encode().lower() == wanted) == matching]

    def _replace(self, entries: list[Field]) -> None:
        self.session.meter.pay(NAME_FUEL * len(entries))
        self._hold(sum(_FIELD_BYTES + len(name) + len(value) for name, value in entries))
        self._entries = entries


class RequestOptions(_HoldsText):
    name = "request-options"

    def __init__(self, session: ComponentSession) -> None:
        super().__init__(session)
        self._settings: dict[str, Any] = {"method": Variant("get"), "status-code": Integer(U16, 200)}

    def other_method(self, method: str, value: Any = None) -> Any:
        """Store or return a setting. Settings without a default have the WASI type `option`."""
        if not method.startswith("set-"):
            return self._settings.get(method, Option())
        self._settings[method.removeprefix("set-")] = Integer(U16, value) if isinstance(value, int) else value
        self._hold(sum(map(_text_size, self._settings.values())))
        return None


def _text_size(setting: Any) -> int:
    if isinstance(setting, Option | Variant):
        return _text_size(setting.payload)
    return len(setting) if isinstance(setting, str) else 0


class OutgoingRequest(RequestOptions):
    name = "outgoing-request"

    def __init__(self, session: ComponentSession, headers: Fields) -> None:
        super().__init__(session)
        self._headers = headers

    def drop(self) -> None:
        super().drop()
        self._headers.drop()

    def headers(self) -> Fields:
        return self._headers.clone()

    def body(self) -> OutgoingBody:
        return OutgoingBody(self.session)


class OutgoingResponse(OutgoingRequest):
    name = "outgoing-response"


class OutgoingBody(Resource):
    name = "outgoing-body"

    def write(self) -> OutputStream:
        return OutputStream(self.session, StreamInode(NULL, Right.OF_STREAM))


class FutureResponse(AlwaysReady):
    name = "future-incoming-response"

    def get(self) -> Option:
        return Option(Result(True, Result(False, Variant("destination-unavailable"))))


def _drop_operands(session: ComponentSession, resource: Resource, optional: Option) -> None:
    """Drop the two resources whose ownership the guest has passed with its call."""
    resource.drop()
    if optional.payload is not None:
        optional.payload.drop()


def _send_request(session: ComponentSession, request: OutgoingRequest, options: Option) -> FutureResponse:
    _drop_operands(session, request, options)
    session.hint = OFFLINE_HINT
    return FutureResponse(session)


def _resolve_addresses(session: ComponentSession, network: Network, name: str) -> None:
    _fail_offline(session, "temporary-resolver-failure")


FUNCTIONS: dict[str, Callable[..., Any]] = {
    "sockets/instance-network#instance-network": Network,
    "sockets/ip-name-lookup#resolve-addresses": _resolve_addresses,
    "sockets/tcp-create-socket#create-tcp-socket": TcpSocket,
    "sockets/udp-create-socket#create-udp-socket": UdpSocket,
    "http/outgoing-handler#handle": _send_request,
    "http/types#[constructor]fields": Fields,
    "http/types#[constructor]outgoing-request": OutgoingRequest,
    "http/types#[constructor]outgoing-response": OutgoingResponse,
    "http/types#[constructor]request-options": RequestOptions,
    "http/types#[static]fields.from-list": Fields,
    "http/types#[static]outgoing-body.finish": _drop_operands,
}
RESOURCES = (
    TcpSocket,
    UdpSocket,
    Fields,
    RequestOptions,
    OutgoingRequest,
    OutgoingResponse,
    OutgoingBody,
    FutureResponse,
)
