"""Our readers of DER, certificates, chains and lists of revocations, against `cryptography`."""

from __future__ import annotations

from collections.abc import Callable
from datetime import UTC, datetime
from itertools import product
from random import Random

import pytest
from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from cryptography.x509.verification import ExtensionPolicy, PolicyBuilder, Store, VerificationError
from tests.support.long_mode import FRESH, sample
from tests.support.verification.genuine_evidence import H100, MILAN, TDX
from tests.support.verification.made_evidence import INTEL, NOW_MS, PAST_MS, PCK, PLATFORMS, Signer

from quorate.attestation import der
from quorate.attestation.certificate_chains import LAST_MS, certificate_of, chain_of, check_revocations, fingerprint
from quorate.attestation.intel.quotes import quote_of
from quorate.errors import EvidenceRefused

pytestmark = pytest.mark.slow


load = x509.load_der_x509_certificate
ROOT = INTEL.certify(INTEL)


def passes(check: Callable[..., object], *arguments: object) -> bool:
    try:
        check(*arguments)
    except (EvidenceRefused, InvalidSignature, VerificationError, x509.InvalidVersion, ValueError):
        return False
    return True


def assert_read_alike(data: bytes) -> None:
    ours, theirs = certificate_of(data), load(data)
    assert (ours.signed, ours.signature) == (theirs.tbs_certificate_bytes, theirs.signature)
    assert ours.algorithm == der.oid(theirs.signature_algorithm_oid.dotted_string)
    assert (ours.issuer, ours.subject) == (theirs.issuer.public_bytes(), theirs.subject.public_bytes())
    assert ours.begins_ms == theirs.not_valid_before_utc.timestamp() * 1000
    assert ours.ends_ms == theirs.not_valid_after_utc.timestamp() * 1000
    assert int.from_bytes(ours.serial, signed=True) == theirs.serial_number
    assert ours.key == theirs.public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
    for (name, value), one in zip(ours.extensions.items(), theirs.extensions, strict=True):
        assert name == der.oid(one.oid.dotted_string)
        # The library writes a key usage anew, and a vendor's has a padding bit too few.
        assert value == one.value.public_bytes() or isinstance(one.value, x509.KeyUsage)
    assert ours.is_authority == any(getattr(one.value, "ca", False) for one in theirs.extensions)


def test_random_certificates_are_read_alike() -> None:
    dice = Random(FRESH)
    year_2050_ms = 2_524_608_000_000  # where the form of a time changes
    for _ in range(sample(40, large=2000)):
        span = sorted(dice.sample([0, year_2050_ms - 1000, year_2050_ms, dice.randrange(LAST_MS), LAST_MS], 2))
        arcs = (dice.getrandbits(dice.randrange(33)) for _ in range(3))
        leaf = {f"2.999.{arc}": dice.randbytes(dice.choice([0, 127, 128, 255, 256, 3000])) for arc in arcs}
        subject = Signer("é" * dice.randint(1, 32), 256)
        assert_read_alike(INTEL.certify(subject, dice.choice([leaf, leaf, None]), span))


@pytest.mark.filterwarnings("ignore:.*serial number")
def test_the_certificates_of_vendors_are_read_alike_and_have_the_same_issuers() -> None:
    of_intel = quote_of(TDX.evidence().report, "intel-tdx").certificates
    for certificates in (MILAN.evidence().certificates, H100.evidence().certificates, of_intel):
        for one in certificates:
            assert_read_alike(one)
        for one, issuer in product(certificates, repeat=2):
            expected = passes(load(one).verify_directly_issued_by, load(issuer))
            assert certificate_of(one).is_from(certificate_of(issuer)) == expected


def our_chain(leaf: bytes, middle: bytes) -> None:
    chain_of([leaf, middle, ROOT], {fingerprint(INTEL.public): "root"}, 3).check_dates(NOW_MS)


def their_chain(leaf: bytes, middle: bytes) -> None:
    """Without the demands of the web, which vendors of chips do not meet."""
    anything = ExtensionPolicy.permit_all()
    authority = anything.require_present(x509.BasicConstraints, x509.verification.Criticality.AGNOSTIC, None)
    builder = PolicyBuilder().store(Store([load(ROOT)])).time(datetime.fromtimestamp(NOW_MS / 1000, UTC))
    verifier = builder.extension_policies(ca_policy=authority, ee_policy=anything).build_client_verifier()
    verifier.verify(load(leaf), [load(middle)])


@pytest.mark.filterwarnings("ignore:.*serial number")
def test_the_same_chains_are_valid() -> None:
    spans = [(NOW_MS, NOW_MS), PAST_MS, (0, NOW_MS - 1000), (NOW_MS + 1000, LAST_MS)]
    leaves = [PLATFORMS.certify(PCK, {}, span) for span in spans]
    leaves += [PLATFORMS.certify(PCK, {"1.2.3!": b""}), Signer(PLATFORMS.name, 256, "twin").certify(PCK, {})]
    middles = [INTEL.certify(PLATFORMS, span=span) for span in spans]
    middles += [INTEL.certify(PLATFORMS, {}), Signer(INTEL.name, 256, "twin").certify(PLATFORMS)]
    chains = list(product(leaves, middles))
    dice = Random(FRESH)
    padding_at = len(leaves[0]) - len(load(leaves[0]).signature) - 1  # only we demand that a signature fills its bytes
    for at in (*range(padding_at), *range(padding_at + 1, len(leaves[0]))):
        changed = bytearray(leaves[0])
        changed[at] ^= 1 << dice.randrange(8)
        chains.append((bytes(changed), middles[0]))
    assert [one for one in chains if passes(our_chain, *one)] == chains[:1]
    assert [one for one in chains if passes(their_chain, *one)] == chains[:1]


def test_the_same_certificates_are_revoked() -> None:
    dice, chips = Random(FRESH), [Signer(f"chip {number}", 256) for number in range(6)]
    certificates = [INTEL.certify(chip, {}) for chip in chips]
    for count, one in product(range(len(chips) + 1), certificates):
        listing = INTEL.revoke(*dice.sample(chips, count))
        entry = x509.load_der_x509_crl(listing).get_revoked_certificate_by_serial_number(load(one).serial_number)
        assert passes(check_revocations, listing, certificate_of(ROOT), [certificate_of(one)], NOW_MS) == (
            entry is None
        )
