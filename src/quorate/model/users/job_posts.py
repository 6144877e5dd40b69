"""Signed posts by a tenant's users about one of its jobs: shares, comments and copies (docs/adr/access.md)."""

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
    """One post about `job`. For a `share`, `subject` is the recipient, `nonce` is the id of a grant of the result, and
    `content` is the wrapped key of the input. For a `copy`, `subject` is the new job. For a `comment`, `subject` is
    `job` again, and `content` is the text, sealed if the job is sealed."""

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
        """The jobs in whose threads this post appears."""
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
