"""The protocol between a "front" (the process that the user started) and the fork that runs its command.

    fork    its process id, which the kernel confirms (SO_PASSCRED)
    front   the command, with descriptors: a pipe that closes on exit, the working directory, and all inherited ones
    fork    BEGUN, before it does anything for the command
    fork    the exit code, after it has closed the inherited descriptors

Each message is one packet. The front runs the command itself only if the connection closes before BEGUN.
"""

from __future__ import annotations

import os

BEGUN = b"begun"
COMMAND_BYTES_MAX = 1 << 17
DESCRIPTORS_MAX = 64
NUMBER_BYTES_MAX = 16


class HandedCommand:
    """A command with its context: the front's inherited descriptors (`numbers`), and a fingerprint of its Python."""

    def __init__(
        self, interpreter: bytes, umask: int, numbers: list[int], arguments: list[str], variables: dict[bytes, bytes]
    ) -> None:
        self.interpreter = interpreter
        self.umask = umask
        self.numbers = numbers
        self.arguments = arguments
        self.variables = variables

    def to_bytes(self) -> bytes:
        """Serialize the command with NUL separators, which no argument or variable can contain."""
        head = b" ".join(b"%d" % number for number in (self.umask, len(self.arguments), *self.numbers))
        variables = (name + b"=" + value for name, value in self.variables.items())
        return b"\0".join((self.interpreter, head, *map(os.fsencode, self.arguments), *variables))

    @classmethod
    def from_bytes(cls, data: bytes) -> HandedCommand:
        """Parse the output of `to_bytes`. Raise ValueError if it is malformed."""
        interpreter, head, *rest = data.split(b"\0")
        umask, count, *numbers = map(int, head.split(b" "))
        if not 0 <= count <= len(rest):
            raise ValueError("the message has fewer arguments than it declares")
        variables = dict(entry.split(b"=", 1) for entry in rest[count:])
        return cls(interpreter, umask, numbers, [os.fsdecode(word) for word in rest[:count]], variables)
