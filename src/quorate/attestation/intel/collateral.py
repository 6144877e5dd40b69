"""Checks a chip against Intel's current *collateral*, which is given in the JSON format that `dcap-qvl` writes.

Collateral consists of two revocation lists, the firmware levels of the chip model (TCB info, version 3), and the
identity of the *quoting* enclave (version 2), which signs reports. `domain` is the report of a TDX enclave, or None.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import replace
from datetime import datetime
from typing import Annotated, NamedTuple, TypeVar

import msgspec

from quorate.attestation import der
from quorate.attestation.certificate_chains import (
    Roots,
    VendorCertificate,
    VendorChain,
    chain_of,
    check_fresh,
    check_revocations,
    unwrapped,
)
from quorate.attestation.intel.quotes import SgxReport, TdxReport
from quorate.attestation.signatures import pair_fits
from quorate.errors import AlteredEvidence, ForeignChain, MalformedEvidence, OldFirmware
from quorate.model.attestation import CERTIFICATES_MAX

SGX_OID = "1.2.840.113741.1.13.1"
_Hex = Annotated[str, msgspec.Meta(pattern=r"\A([0-9a-fA-F]{2})*\Z")]
_Date = Annotated[datetime, msgspec.Meta(tz=True)]


class _Collateral(msgspec.Struct):
    root_ca_crl: _Hex
    pck_crl: _Hex  # the revocation list for the certificates of chip keys (PCK)
    tcb_info_issuer_chain: str
    tcb_info: str
    tcb_info_signature: _Hex
    qe_identity_issuer_chain: str
    qe_identity: str  # the identity of the quoting enclave
    qe_identity_signature: _Hex


class _Component(msgspec.Struct):
    svn: int  # the security version number


_Components = Annotated[list[_Component], msgspec.Meta(min_length=16, max_length=16)]


class _MinimumTcb(msgspec.Struct):
    sgxtcbcomponents: _Components
    pcesvn: int  # the security version of the provisioning certification enclave (PCE)
    tdxtcbcomponents: _Components | None = None


class _MinimumVersion(msgspec.Struct):
    isvsvn: int  # the security version of the quoting enclave or TDX module


class TcbLevel(msgspec.Struct, rename="camel", kw_only=True):
    """Intel's status and advisories for one firmware level."""

    tcb_status: str
    advisories: list[str] = msgspec.field(default_factory=list, name="advisoryIDs")


class _PlatformLevel(TcbLevel):
    tcb: _MinimumTcb


class _VersionLevel(TcbLevel):
    tcb: _MinimumVersion


class _Module(msgspec.Struct, rename="camel"):
    mrsigner: _Hex  # the hash of the key that signed the TDX module
    attributes: _Hex
    attributes_mask: _Hex
    id: str = ""
    tcb_levels: list[_VersionLevel] = []


class _Statement(msgspec.Struct, rename="camel"):
    id: str
    version: int
    issue_date: _Date
    next_update: _Date


class _TcbInfo(_Statement):
    fmspc: _Hex  # the chip model
    pce_id: _Hex
    tcb_levels: list[_PlatformLevel]
    tdx_module: _Module | None = None
    tdx_module_identities: list[_Module] = []


class _Quoting(_Statement):
    miscselect: _Hex  # the enclave's extended feature bits
    miscselect_mask: _Hex
    attributes: _Hex
    attributes_mask: _Hex
    mrsigner: _Hex
    isvprodid: int  # the enclave's product id
    tcb_levels: list[_VersionLevel]


T = TypeVar("T")
Level = TypeVar("Level", bound=TcbLevel)


class IntelChip(NamedTuple):
    """The model (FMSPC) and firmware versions of a chip, as read from its certificate."""

    model: bytes
    pce_id: bytes
    components: tuple[int, ...]  # the security version of each of the 16 SGX components
    pce_version: int

    @classmethod
    def of(cls, leaf: VendorCertificate) -> IntelChip:
        try:
            fields = _by_oid(der.read(leaf.extensions[der.oid(SGX_OID)]))
            tcb = _by_oid(fields[der.oid(f"{SGX_OID}.2")])
            *components, pce_version = (tcb[der.oid(f"{SGX_OID}.2.{arc}")].number() for arc in range(1, 18))
            pce_id, model = (fields[der.oid(f"{SGX_OID}.{arc}")].content(der.OCTETS) for arc in (3, 4))
        except KeyError:
            raise ForeignChain(
                "the certificate of the quote is not that of a chip: this Intel attestation lacks the fields that "
                "identify the processor"
            ) from None
        return cls(model, pce_id, tuple(components), pce_version)


def levels_of(
    collateral: bytes, chain: VendorChain, quoting: SgxReport, domain: TdxReport | None, now_ms: int, roots: Roots
) -> list[TcbLevel]:
    """Verify the collateral, and return the TCB levels of the platform, TDX module (if any) and quoting enclave."""
    given, chip = _decode_json(collateral, _Collateral), IntelChip.of(chain.leaf)
    signers = [
        _verify_signer(given.tcb_info, given.tcb_info_signature, given.tcb_info_issuer_chain, roots),
        _verify_signer(given.qe_identity, given.qe_identity_signature, given.qe_identity_issuer_chain, roots),
    ]
    info = _decode_json(given.tcb_info.encode(), _TcbInfo)
    identity = _decode_json(given.qe_identity.encode(), _Quoting)
    kinds = ("TDX", "TD_QE") if domain else ("SGX", "QE")
    if ((info.id, identity.id), bytes.fromhex(info.fmspc), bytes.fromhex(info.pce_id)) != (kinds, *chip[:2]):
        fix = f"get the {kinds[0]} collateral of the FMSPC {chip.model.hex()}"
        raise ForeignChain(
            "the collateral is for another model of chip than the one that produced this Intel attestation", fix=fix
        )
    if (info.version, identity.version) != (3, 2):
        raise MalformedEvidence(
            "the collateral is of an unknown version (collateral is Intel's signed data for verifying an attestation)",
            fix="get it from version 4 of Intel's API",
        )
    for what, statement in (("the TCB info", info), ("the identity of the quoting enclave", identity)):
        check_fresh(
            what, int(statement.issue_date.timestamp()) * 1000, int(statement.next_update.timestamp()) * 1000, now_ms
        )
    for signer in signers:
        signer.check_dates(now_ms)
    below_root = [chain.links[1], *(signer.leaf for signer in signers)]
    check_revocations(bytes.fromhex(given.root_ca_crl), chain.root, below_root, now_ms)
    check_revocations(bytes.fromhex(given.pck_crl), chain.links[1], [chain.leaf], now_ms)
    levels = _platform_levels(info, chip, domain)
    if domain and domain.current_versions:
        levels += _platform_levels(info, chip, replace(domain, versions=domain.current_versions))
    return [*levels, _quoting_level(identity, quoting)]


def _platform_levels(info: _TcbInfo, chip: IntelChip, domain: TdxReport | None) -> list[TcbLevel]:
    platform = _pick_level("platform", (level for level in info.tcb_levels if _meets(level.tcb, chip, domain)))
    return [platform, *(_module_levels(info, domain) if domain else ())]


def _decode_json(data: bytes, kind: type[T]) -> T:
    try:
        return msgspec.json.decode(data, type=kind)
    except (msgspec.MsgspecError, UnicodeError, RecursionError) as error:
        raise MalformedEvidence(f"the collateral cannot be read: {error}", fix="get it from Intel again") from None


def _by_oid(listed: der.DerItem) -> dict[bytes, der.DerItem]:
    return {name.content(der.OID): value for name, value in (pair.items(2, 2) for pair in listed.items())}


def _verify_signer(text: str, signature: str, certificates: str, roots: Roots) -> VendorChain:
    chain = chain_of(unwrapped(certificates.encode())[:CERTIFICATES_MAX], roots, 2)
    if not pair_fits(chain.leaf.key, bytes.fromhex(signature), text.encode(), 256):
        raise AlteredEvidence(
            "a signature of the collateral is invalid: it was changed", fix="get the collateral again"
        )
    return chain


def _pick_level(part: str, met: Iterable[Level]) -> Level:
    """Return the first of the levels that `part` meets. It is the newest, because Intel lists the newest first."""
    for level in met:
        return level
    raise OldFirmware(f"the {part} is older than every level that Intel lists", fix="update the firmware")


def _meets(minimum: _MinimumTcb, chip: IntelChip, domain: TdxReport | None) -> bool:
    if chip.pce_version < minimum.pcesvn or not _at_least(chip.components, minimum.sgxtcbcomponents):
        return False
    if domain is None:
        return True
    first = 2 if domain.versions[1] else 0  # a module with a major version is checked in `_module_levels` instead
    return minimum.tdxtcbcomponents is not None and _at_least(domain.versions[first:], minimum.tdxtcbcomponents[first:])


def _at_least(versions: Sequence[int], minimum: Sequence[_Component]) -> bool:
    return all(version >= component.svn for version, component in zip(versions, minimum, strict=True))


def _masked(value: bytes, mask: str) -> bytes:
    return bytes(byte & kept for byte, kept in zip(value, bytes.fromhex(mask), strict=False))


def _module_levels(info: _TcbInfo, domain: TdxReport) -> list[TcbLevel]:
    minor, major = domain.versions[:2]
    named = (one for one in info.tdx_module_identities if one.id.upper() == f"TDX_{major:02X}")
    module = next(named, None) if major else info.tdx_module
    if (
        module is None
        or domain.module_signer != bytes.fromhex(module.mrsigner)
        or _masked(domain.module_attributes, module.attributes_mask) != bytes.fromhex(module.attributes)
    ):
        raise ForeignChain("the TDX module is not one that Intel lists", fix="use another machine")
    return (
        [_pick_level("TDX module", (level for level in module.tcb_levels if minor >= level.tcb.isvsvn))]
        if major
        else []
    )


def _quoting_level(identity: _Quoting, quoting: SgxReport) -> TcbLevel:
    if (
        (quoting.signer, quoting.product) != (bytes.fromhex(identity.mrsigner), identity.isvprodid)
        or _masked(quoting.misc, identity.miscselect_mask) != bytes.fromhex(identity.miscselect)
        or _masked(quoting.attributes, identity.attributes_mask) != bytes.fromhex(identity.attributes)
    ):
        raise ForeignChain("the quote was not made by Intel's quoting enclave", fix="use another machine")
    return _pick_level(
        "quoting enclave", (level for level in identity.tcb_levels if quoting.version >= level.tcb.isvsvn)
    )
