"""Posts: what the people of a tenant say about one of its jobs, each under their signature (docs/adr/access.md)."""

from typing import Annotated, Literal

import msgspec

from quorate.model.serialization.codec import Value
from quorate.model.signing.identity import KeyBundle
from quorate.model.signing.signature import SignatureBytes
from quorate.model.units import KIB, Bytes32, Hash, Ms, Node

PostKind = Literal["share", "comment", "copy"]
POST_DOMAIN = "job_post"
POSTS_MAX = 200
COLLEAGUES_MAX = 1_000
COMMENT_CHARACTERS_MAX = 2_000


class JobPost(Value, frozen=True, tag="job_post"):
    """A `share` has the recipient as `subject`, the id of a grant of the result as `nonce`, and the wrapped key of the
    input as `content`. A `copy` has the new job as `subject`. A `comment` has `job` as `subject` too, and its text as
    `content`, sealed if the job is."""

    size_max = 9 * KIB
    first_protocol = 10
    network: Hash
    job: Hash
    author: Node
    kind: PostKind
    subject: Bytes32
    content: Annotated[bytes, msgspec.Meta(max_length=8 * KIB)]
    time_ms: Ms
    nonce: Bytes32

    @property
    def jobs(self) -> tuple[bytes, ...]:
        """The jobs whose threads have it."""
        return (self.job, self.subject) if self.kind == "copy" else (self.job,)


class SignedPost(Value, frozen=True, tag="signed_post"):
    """A post with the keys of its author, and their signature over its digest."""

    size_max = 24 * KIB
    first_protocol = 10
    post: JobPost
    bundle: KeyBundle
    signature: SignatureBytes


class JobThread(Value, frozen=True, tag="job_thread"):
    """The posts of a job, oldest first, and the people of the caller's tenant."""

    size_max = POSTS_MAX * SignedPost.size_max + 64 * KIB
    first_protocol = 10
    posts: Annotated[tuple[SignedPost, ...], msgspec.Meta(max_length=POSTS_MAX)]
    colleagues: Annotated[tuple[Node, ...], msgspec.Meta(max_length=COLLEAGUES_MAX)]
