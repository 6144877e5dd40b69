"""Decides which requests may be sent again after a lost connection, when the node may already have carried them out."""

from __future__ import annotations

from enum import Enum, auto

from quorate.client.transport.connection import Broken
from quorate.errors import NoNetwork, QuorateError


class Repetition(Enum):
    HARMLESS = auto()
    """The request only reads, or stores or sets something that a second request stores or sets alike."""
    RECOGNIZED = auto()
    """The request has an effect that must occur once, and the node or the ledger recognizes a copy by its bytes."""
    UNSAFE = auto()
    """A copy may have a second effect, such as a second payment from the treasury."""


HARMLESS_POSTS = frozenset(
    """
    missing_blobs quote wait draws evidence wrap cancel case contract policy_facts compare_history result_data
    hold_data check_chunk release_data release_result add_grantee sign_in note_page give_service_key disclose
    check_credential check_policy compare_policy try_policy check_backup reservation_offer open_ticket_sale
    """.split()  # noqa: SIM905
)
RECOGNIZED_POSTS = frozenset(
    """
    submit move open_account open_channel post_keys replace_keys join_tenant add_grant add_post deploy
    add_note spend_note buy_ticket redeem_ticket return_ticket post_service call_member visit_service
    post_anchor send_event cosign hand_in_approval object_to_step take_over_case
    """.split()  # noqa: SIM905
)


def classify_request(method: str, endpoint_name: str = "") -> Repetition:
    """Return what a copy of the request would do. An endpoint that nobody has classified counts as unsafe."""
    if method in ("GET", "HEAD", "PUT") or endpoint_name in HARMLESS_POSTS:  # a PUT stores bytes under their digest
        return Repetition.HARMLESS
    if endpoint_name in RECOGNIZED_POSTS:
        return Repetition.RECOGNIZED
    return Repetition.UNSAFE


def follows_loss(error: QuorateError) -> bool:
    """Return whether an attempt at the failed request got no response. Even a refusal then proves nothing about it."""
    return isinstance(error.__cause__, (Broken, TimeoutError))


def name_submitted_job(error: QuorateError, job: str) -> None:
    """If the way to the node has failed, say how to follow the job, because submitting it again would pay twice."""
    if isinstance(error, NoNetwork) or error.field == "door":
        error.extend_fix(f"the job is submitted already, so follow it: quorate status {job[:12]} --watch")
