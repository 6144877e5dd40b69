"""The life of a job, without IO: `admission`, `quote`, and the state machines in `requester/` and `member/`.

Begin at `walk`, which runs the whole path as seven calls. docs/spec/protocol.md defines its messages and rules.
"""
