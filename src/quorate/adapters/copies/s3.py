"""A client for one prefix of an S3-compatible bucket, using obstore (the `s3` extra)."""

from __future__ import annotations

import asyncio
import contextlib
import os
import re
from collections.abc import Iterator

from quorate.errors import InvalidField, MissingExtra, WorldError
from quorate.model.units import MIB, Digest
from quorate.sockets.foreign_threads import wait_for_foreign_threads_at_exit

_ADDRESS = re.compile(r"(?:s3:/|(https?://[\w.:\[\]-]+))/(\w[\w.-]*)((?:/\w[\w.-]*)*)/?", re.ASCII)
_CREDENTIALS = re.compile(rb"([!-~]+)\s+([!-~]+)\s*")
_REASON = re.compile(r"<Code>(\w{1,40})</Code>|status code: (\d{3})")
_FOREIGN_SETTING = re.compile(r"AWS_.*|(?i:(http|all)_proxy)")
"""HTTPS_PROXY is kept: some machines cannot connect without it, and it only tunnels TLS to the bucket's host."""
ANSWER_S = 30  # the timeout of a request, not counting the time allowed for its bytes
BYTES_PER_S_MIN = MIB // 8


class Bucket:
    """Stores objects under their digests. `credentials` holds an access key's id and its secret, on two lines. Each
    method raises WorldError if the storage fails or times out."""

    def __init__(self, address: str, region: str, credentials: bytes, folder: str) -> None:
        place, key = _ADDRESS.fullmatch(address), _CREDENTIALS.fullmatch(credentials)
        if place is None:  # the error omits the address, which may contain a password
            limit = "s3://BUCKET[/FOLDER] or https://HOST[:PORT]/BUCKET[/FOLDER]"
            raise InvalidField(
                "the value is not a valid bucket address",
                field="bucket",
                limit=limit,
                fix="write the address in one of these forms, without credentials",
            )
        if key is None:
            fix = "write the key's id and its secret on two lines"
            raise InvalidField(
                "the file does not contain a valid access key",
                field="bucket.key",
                limit="a key that needs no session token",
                fix=fix,
            )
        if not re.fullmatch(r"[A-Za-z0-9_-]+", region):
            raise InvalidField(
                f"{region!r} is not a valid region", field="bucket_region", fix="specify a region, such as us-east-1"
            )
        try:
            from obstore.store import S3Store
        except ImportError:
            raise MissingExtra("obstore", "s3") from None
        wait_for_foreign_threads_at_exit()
        endpoint = place[1] or f"https://s3.{region}.amazonaws.com"
        self._address = address if place[1] else f"{address} at {endpoint}"
        with self._errors(), _without_foreign_settings():
            self._store = S3Store(
                place[2],
                prefix=f"{place[3]}/{folder}".strip("/"),
                endpoint=endpoint,
                region=region,
                access_key_id=key[1].decode(),
                secret_access_key=key[2].decode(),
                disable_bulk_delete=True,  # not every service supports DeleteObjects
                client_options={"allow_http": address.startswith("http:"), "timeout": "1h"},
                retry_config={"max_retries": 2},
            )

    async def sizes(self) -> dict[Digest, int]:
        found: dict[Digest, int] = {}
        with self._errors():
            pages = aiter(self._store.list(chunk_size=1_000))
            while page := await asyncio.wait_for(anext(pages, None), ANSWER_S):
                ours = (one for one in page if re.fullmatch("[0-9a-f]{64}", one["path"]))
                found |= {Digest(bytes.fromhex(one["path"])): one["size"] for one in ours}
        return found

    async def put(self, digest: Digest, data: bytes) -> None:
        """Upload in one request, because the parts of an interrupted multipart upload would stay and cost money."""
        with self._errors():
            async with _in_time(len(data)):
                await self._store.put_async(digest.hex(), data, use_multipart=False)

    async def get(self, digest: Digest, bytes_max: int) -> bytes | None:
        """Return the object, or None if it is missing or too large. The caller must check the digest."""
        data = bytearray()
        with self._errors(), contextlib.suppress(FileNotFoundError):
            async with _in_time(bytes_max):
                async for part in (await self._store.get_async(digest.hex())).stream(MIB):
                    data += part
                    if len(data) > bytes_max:
                        return None
            return bytes(data)
        return None

    async def remove(self, digest: Digest) -> None:
        with self._errors(), contextlib.suppress(FileNotFoundError):  # some services return 404 for a missing object
            async with _in_time(0):
                await self._store.delete_async(digest.hex())

    @contextlib.contextmanager
    def _errors(self) -> Iterator[None]:
        try:
            yield
        except Exception as error:
            # Report only the error code, because the server's text may repeat the signed request.
            reason = " ".join(dict.fromkeys(map("".join, _REASON.findall(str(error))[:2])))
            problem = f"responded with {reason}" if reason else f"gave no usable response ({type(error).__name__})"
            fix = "check the address, region and key, and that the bucket exists"
            raise WorldError(f"{self._address} {problem}", field="bucket", fix=fix) from None


@contextlib.contextmanager
def _without_foreign_settings() -> Iterator[None]:
    """Temporarily hide the AWS and proxy environment variables, which obstore reads when it creates a store. It has no
    option to ignore them, and an argument can override a setting but not unset it."""
    hidden = {name: os.environ.pop(name) for name in list(os.environ) if _FOREIGN_SETTING.fullmatch(name)}
    try:
        yield
    finally:
        os.environ.update(hidden)


def _in_time(size: int) -> asyncio.Timeout:
    return asyncio.timeout(ANSWER_S + size / BYTES_PER_S_MIN)
