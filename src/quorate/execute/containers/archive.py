"""Reads a saved image: an OCI archive, or what `docker save` writes. Nothing in it is trusted.

`read_image` accepts what versions 1 and 2 of a job's entry accept, and `read_images` what version 3 does.
Sources: `image-layout.md`, `image-index.md`, `manifest.md` and `config.md` of the OCI image specification 1.1.
"""

from __future__ import annotations

import contextlib
import gzip
import hashlib
import io
import sys
import tarfile
import zlib
from collections.abc import Iterator
from itertools import accumulate
from typing import IO, Any, NamedTuple, TypeVar, cast

import msgspec

from quorate.errors import InvalidField, TooLarge
from quorate.model.units import MIB

if sys.version_info >= (3, 14):
    from compression import zstd
else:
    from backports import zstd

FIELD = "container"
UNPACKED_BYTES_MAX = 16_384 * MIB
ENTRIES_MAX = 500_000
LAYERS_MAX = 128
PIECE_BYTES = MIB
_EXTENDED_HEADERS = (b"x", b"X", b"g", b"L", b"K")
"""The types of tar members that tarfile loads whole: the headers of pax, and the long names of GNU."""
"""The largest single read, and therefore also the size limit of a tar header and of a JSON document."""
LISTING_BYTES_MAX = 32 * MIB
"""The limit for all headers of the outer archive together, and separately for its small files cached in memory."""
GLOBAL_HEADERS_MAX = 64
SKIMMED_BYTES_MAX = 32 * MIB
"""`refuse_bomb` scans layers up to this total size, twice the gzipped size of UNPACKED_BYTES_MAX zeros."""
INDEX_DEPTH_MAX = 3
MANIFESTS_MAX = 256
EMPTY_DIGEST = f"sha256:{hashlib.sha256().hexdigest()}"
PROCESSORS = {"x86_64": "amd64", "aarch64": "arm64"}
"""Maps the jail's architecture names to the names that images use."""
SAVE_AGAIN = "save the image again: docker save NAME -o tool.tar"
_GZIP, _ZSTD = b"\x1f\x8b", b"\x28\xb5\x2f\xfd"

Document = TypeVar("Document")


class _Platform(msgspec.Struct):
    os: str = ""


class _Descriptor(msgspec.Struct):
    digest: str
    platform: _Platform | None = None

    @property
    def path(self) -> str:
        return "blobs/" + self.digest.replace(":", "/")


class _OciManifest(msgspec.Struct):
    """An OCI index, which has `manifests`, or the manifest of one image, which has `config` and `layers`."""

    manifests: tuple[_Descriptor, ...] = ()
    config: _Descriptor | None = None
    layers: tuple[_Descriptor, ...] = ()


class _Variant(msgspec.Struct):
    variant: str = ""


class _IndexEntry(msgspec.Struct):
    digest: str
    platform: _Variant | None = None


class _ImageOrArtefact(msgspec.Struct, rename="camel"):
    """An OCI index or manifest, with the fields that tell the images in one archive apart. An artefact, such as a
    signature, has an `artifact_type`, or a configuration that is not that of an image."""

    manifests: tuple[_IndexEntry, ...] | None = None
    config: _Descriptor | None = None
    layers: tuple[_Descriptor, ...] | None = None
    artifact_type: str = ""


class _ImagePaths(msgspec.Struct, frozen=True, rename="pascal"):
    config: str
    layers: tuple[str, ...]


class _StartSettings(msgspec.Struct, rename="pascal"):
    env: tuple[str, ...] | None = None
    entrypoint: tuple[str, ...] | None = None
    cmd: tuple[str, ...] | None = None
    working_dir: str | None = None
    volumes: msgspec.Raw = msgspec.Raw(b"null")  # decoded later, because versions 1 and 2 accept any value here
    user: msgspec.Raw = msgspec.Raw(b"null")  # released versions accept any value here too


class _LayerDigests(msgspec.Struct):
    diff_ids: tuple[str, ...]


class _ImageConfig(msgspec.Struct):
    architecture: str
    os: str
    rootfs: _LayerDigests
    config: _StartSettings | None = None


class ImageLayer(NamedTuple):
    """The file of a layer, the digest that it must have once it is decompressed, and its header in the archive."""

    stream: IO[bytes]
    digest: str
    header: tarfile.TarInfo


class SavedImage(NamedTuple):
    processor: str
    environment: tuple[str, ...]
    command: tuple[str, ...]
    layers: tuple[ImageLayer, ...]
    working_dir: str
    entrypoint: tuple[str, ...]
    """The image's ENTRYPOINT: the first words of `command`, which Docker also puts before the user's arguments."""
    volumes: tuple[str, ...] = ()
    needs_version_3: bool = False
    """Whether `read_image` would not return this image, because of other entries in the archive or an empty layer."""
    user: str = ""

    def order_layers(self) -> list[tuple[int, ImageLayer]]:
        """Return (index, layer) pairs in archive order. Seeking backwards would decompress the archive again."""
        return sorted(enumerate(self.layers), key=lambda numbered: numbered[1].header.offset)


def read_image(archive: bytes | IO[bytes]) -> SavedImage:
    """Parse a saved image. Raise a UserError unless it holds exactly one Linux image for a supported processor."""
    with wrap_archive_errors():
        files = _list_files(io.BytesIO(archive) if isinstance(archive, bytes) else archive)
        return _load_image(files, files.only_image())


def read_images(archive: bytes | IO[bytes]) -> dict[str, SavedImage]:
    """Parse a saved image, and return its image for each supported processor. Artefacts, images for other platforms and
    layers of zero bytes are skipped. Raise a UserError if there is no image, or several for one processor."""
    with wrap_archive_errors():
        files = _list_files(io.BytesIO(archive) if isinstance(archive, bytes) else archive)
        try:
            only = _load_image(files, files.only_image())
        except InvalidField:
            images = _find_images(files)
            if not images:
                raise
        else:
            # Docker's manifest.json lists one image, even if its index.json has images for further processors.
            images = {only.processor: only}
            with contextlib.suppress(InvalidField, TooLarge), wrap_archive_errors():
                images = _find_images(files) | images
        return {processor: _drop_empty_layers(image) for processor, image in sorted(images.items())}


def _load_image(files: _ArchiveFiles, paths: _ImagePaths) -> SavedImage:
    config = files.document(paths.config, _ImageConfig)
    _require_platform(config)
    if len(paths.layers) > LAYERS_MAX:
        raise TooLarge(
            f"the container image has {len(paths.layers)} layers, which is too many",
            field=FIELD,
            limit=str(LAYERS_MAX),
            fix="merge some of the layers",
        )
    named = zip(paths.layers, config.rootfs.diff_ids, strict=True)
    layers = tuple(ImageLayer(files.stream(path), digest, files.members[path]) for path, digest in named)
    start = config.config or _StartSettings()
    entrypoint = start.entrypoint if start.entrypoint and start.entrypoint != ("",) else ()  # [""] resets it
    command = (*entrypoint, *(start.cmd or ()))
    volumes: tuple[str, ...] = ()
    with contextlib.suppress(msgspec.MsgspecError, ValueError):
        volumes = tuple(sorted(msgspec.json.decode(start.volumes, type=dict[str, msgspec.Raw])))
    working_dir = start.working_dir or "/"
    image = SavedImage(config.architecture, start.env or (), command, layers, working_dir, entrypoint, volumes)
    with contextlib.suppress(msgspec.MsgspecError, ValueError):
        image = image._replace(user=msgspec.json.decode(start.user, type=str))
    return image


def _find_images(files: _ArchiveFiles) -> dict[str, SavedImage]:
    """Return the image for each supported processor, among all that the archive lists and contains."""
    found: dict[str, dict[str, set[_ImagePaths]]] = {}
    for variant, paths in files.list_manifests():
        if not {paths.config, *paths.layers} <= files.members.keys():
            continue
        try:
            config = files.document(paths.config, _ImageConfig)
        except msgspec.MsgspecError:  # an artefact's configuration can have any form
            continue
        if config.os == "linux" and config.architecture in PROCESSORS.values():
            found.setdefault(config.architecture, {}).setdefault(variant, set()).add(paths)
    # The lowest variant, such as amd64 before amd64/v3, runs on every provider. Two images of the same variant are
    # different programs, and only the user can say which one is meant.
    chosen = {processor: _only(variants[min(variants)]) for processor, variants in found.items()}
    return {processor: _load_image(files, paths)._replace(needs_version_3=True) for processor, paths in chosen.items()}


def _drop_empty_layers(image: SavedImage) -> SavedImage:
    kept = tuple(one for one in image.layers if one.digest != EMPTY_DIGEST or _decompressed(one.stream).read(1))
    return image._replace(layers=kept, needs_version_3=image.needs_version_3 or len(kept) < len(image.layers))


def refuse_bomb(image: SavedImage) -> None:
    """Raise TooLarge if small layers unpack beyond the limit. Skimming their headers is ten times faster than
    hashing."""
    if sum(layer.header.size for layer in image.layers) > SKIMMED_BYTES_MAX:
        return
    sizes = (entry.size for _, layer in image.order_layers() for entry, _ in entries(layer))
    for count, size in enumerate(accumulate(sizes)):
        require_entries(count)
        require_unpacked_bytes(size)


class LayerCheck:
    """Lists and hashes a layer in one pass. `position` starts at the total size of the layers read before it."""

    def __init__(self, layer: ImageLayer, position: int) -> None:
        self.position = position
        self._layer = layer
        self._stream = _decompressed(layer.stream)
        self._hash = hashlib.sha256()

    def list_entries(self, number: int) -> Iterator[tarfile.TarInfo]:
        """Yield the entries, then raise a UserError if the layer's digest is wrong. `number` is for the message."""
        tar = _tar(cast(IO[bytes], self))
        yield from _read_headers(tar)
        while self.read(PIECE_BYTES):
            require_unpacked_bytes(self.position)
        if f"sha256:{self._hash.hexdigest()}" != self._layer.digest:
            raise InvalidField(
                f"the container image is damaged: layer {number} does not match the digest that the image lists for it",
                field=FIELD,
                fix=SAVE_AGAIN,
            )

    def read(self, size: int) -> bytes:
        piece = self._stream.read(size)
        self._hash.update(piece)
        self.position += len(piece)
        return piece

    def seek(self, position: int) -> int:
        while position > self.position and self.read(min(PIECE_BYTES, position - self.position)):
            pass
        return self.position

    def tell(self) -> int:
        return self.position


def entries(layer: ImageLayer) -> Iterator[tuple[tarfile.TarInfo, tarfile.TarFile]]:
    """Return the entries of a layer in order, each with the tar archive from which to read its content."""
    tar = _tar(_decompressed(layer.stream))
    return ((entry, tar) for entry in _read_headers(tar))


def _read_headers(tar: tarfile.TarFile, *, keeps_links: bool = False) -> Iterator[tarfile.TarInfo]:
    """Yield the headers of an archive. Clear tarfile's list of them to save memory, unless links must be followed."""
    while (entry := tar.next()) is not None:
        if len(tar.pax_headers) > GLOBAL_HEADERS_MAX:
            raise ValueError("it has too many global headers")
        if entry.size < 0:  # this would seek back to an earlier header and loop forever
            raise ValueError("a header has a negative size")
        if not keeps_links:
            vars(tar)["members"].clear()
        yield entry


def require_unpacked_bytes(size: int) -> None:
    if size > UNPACKED_BYTES_MAX:
        limit = f"{UNPACKED_BYTES_MAX // MIB} MiB"
        raise TooLarge(
            f"the image unpacks to {size:,} bytes or more, which is too large",
            field=FIELD,
            limit=limit,
            fix="use a smaller base image",
        )


def require_entries(count: int) -> None:
    if count > ENTRIES_MAX:
        raise TooLarge(
            "the image has too many files and directories",
            field=FIELD,
            limit=f"{ENTRIES_MAX:,}",
            fix="use a smaller image",
        )


@contextlib.contextmanager
def wrap_archive_errors() -> Iterator[None]:
    """Convert the many errors of tarfile, gzip, zstd and JSON into an InvalidField that reports a damaged image."""
    packing = (tarfile.TarError, gzip.BadGzipFile, zlib.error, zstd.ZstdError, EOFError, msgspec.MsgspecError)
    try:
        yield
    except (*packing, ValueError, LookupError, OverflowError, RecursionError) as error:
        raise InvalidField(
            f"the file is not a saved image, or it is damaged: {str(error)[:80]!r}", field=FIELD, fix=SAVE_AGAIN
        ) from None


def _require_platform(config: _ImageConfig) -> None:
    if config.os != "linux" or config.architecture not in PROCESSORS.values():
        platform = f"{config.os}/{config.architecture}"[:40]
        raise InvalidField(
            f"the image is for {platform!r}, which is not a supported platform",
            field=FIELD,
            limit=" or ".join(f"linux/{name}" for name in PROCESSORS.values()),
            fix="build it for the providers' processor: docker build --platform linux/amd64",
        )


class _ArchiveFiles(NamedTuple):
    tar: tarfile.TarFile
    members: dict[str, tarfile.TarInfo]
    small_files: dict[str, bytes]

    def stream(self, path: str) -> IO[bytes]:
        if path in self.small_files:
            return io.BytesIO(self.small_files[path])
        found = self.tar.extractfile(self.members[path]) if path in self.members else None
        if found is None:
            raise InvalidField(
                f"the file is not a saved image: {path[:90]!r} is missing from it", field=FIELD, fix=SAVE_AGAIN
            )
        return found

    def document(self, path: str, form: type[Document]) -> Document:
        return msgspec.json.decode(self.stream(path).read(PIECE_BYTES), type=form)

    def only_image(self) -> _ImagePaths:
        if "manifest.json" in self.members:
            return _only(self.document("manifest.json", set[_ImagePaths]))
        path = "index.json"
        for _ in range(INDEX_DEPTH_MAX + 1):
            found = self.document(path, _OciManifest)
            if found.config is not None:
                return _ImagePaths(found.config.path, tuple(layer.path for layer in found.layers))
            # An index also lists attestations, and the images for other processors that were not saved.
            listed = {entry.path for entry in found.manifests if entry.platform != _Platform("unknown")}
            path = _only(listed & self.members.keys())
        raise ValueError("its index leads to no image")

    def list_manifests(self) -> Iterator[tuple[str, _ImagePaths]]:
        """Yield the processor variant and the paths of all that may be an image, also from nested indexes."""
        if "index.json" not in self.members and "manifest.json" in self.members:
            listed = self.document("manifest.json", list[_ImagePaths])
            _require_manifests(len(listed))
            yield from (("", paths) for paths in listed)
        waiting = [("", "index.json")] if "index.json" in self.members else []
        for variant, path in waiting:  # the list grows meanwhile
            try:
                found = self.document(path, _ImageOrArtefact)
            except msgspec.MsgspecError:  # an index may list documents of any type
                continue
            if found.artifact_type:
                continue
            if found.config is not None:
                yield variant, _ImagePaths(found.config.path, tuple(layer.path for layer in found.layers or ()))
            for entry in found.manifests or ():
                below = _Descriptor(entry.digest).path
                if below in self.members:
                    waiting.append((entry.platform.variant if entry.platform else "", below))
            _require_manifests(len(waiting))


def _require_manifests(count: int) -> None:
    if count > MANIFESTS_MAX:  # this also ends a loop of indexes
        raise ValueError("it lists too many manifests")


def _list_files(archive: IO[bytes]) -> _ArchiveFiles:
    """List the outer archive and cache its small files, because a compressed archive has no fast random access."""
    files = _ArchiveFiles(_tar(_decompressed(archive)), {}, {})
    header_bytes = 0
    kept_bytes = 0
    for member in _read_headers(files.tar, keeps_links=True):
        header_bytes += member.offset_data - member.offset
        if header_bytes > LISTING_BYTES_MAX:
            raise ValueError("its headers are too large")
        path = member.name.removeprefix("./")
        files.members[path] = member
        files.small_files.pop(path, None)
        if member.isreg() and member.size <= min(PIECE_BYTES, LISTING_BYTES_MAX - kept_bytes):
            files.small_files[path] = files.stream(path).read(PIECE_BYTES)
            kept_bytes += member.size
    return files


def _only(images: set[Document]) -> Document:
    if len(images) != 1:
        raise InvalidField(
            f"the saved container archive contains {len(images)} images, but a job needs exactly one",
            field=FIELD,
            limit="1",
            fix="save exactly one image",
        )
    return next(iter(images))


class _BoundedStream(NamedTuple):
    """Rejects reads and seeks that would exhaust memory or never end, since tarfile trusts the sizes in headers."""

    stream: IO[bytes]

    def read(self, size: int) -> bytes:
        if not 0 <= size <= PIECE_BYTES:
            raise ValueError(f"a header has an invalid size of {size} bytes")
        require_unpacked_bytes(self.tell())
        return self.stream.read(size)

    def seek(self, position: int) -> int:
        require_unpacked_bytes(position)
        return self.stream.seek(position)

    def seekable(self) -> bool:
        return True

    def tell(self) -> int:
        return self.stream.tell()


class _BoundedHeader(tarfile.TarInfo):
    """Rejects an oversized extended header. Recent Pythons read one in pieces, which `_BoundedStream` lets pass."""

    def _proc_member(self, archive: tarfile.TarFile) -> Any:
        if self.type in _EXTENDED_HEADERS and self.size > PIECE_BYTES:
            raise ValueError(f"a header has an invalid size of {self.size} bytes")
        return cast(Any, super())._proc_member(archive)


def _tar(stream: IO[bytes]) -> tarfile.TarFile:
    return tarfile.TarFile(fileobj=cast(IO[bytes], _BoundedStream(stream)), tarinfo=_BoundedHeader, encoding="utf-8")


def _decompressed(stream: IO[bytes]) -> IO[bytes]:
    stream.seek(0)
    magic = stream.read(len(_ZSTD))
    stream.seek(0)
    if magic == _ZSTD:
        return cast(IO[bytes], zstd.ZstdFile(stream))
    return cast(IO[bytes], gzip.GzipFile(fileobj=stream, mode="rb")) if magic.startswith(_GZIP) else stream
