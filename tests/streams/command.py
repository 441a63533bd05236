"""Random shell commands with known input, output and exit code."""

from __future__ import annotations

import hashlib
import random
import re
from dataclasses import dataclass

# The docker CLI uses none of these codes for its own errors.
_CODES = (0, *range(2, 100))
_MAX_INPUT_BYTES = 1 << 21
_MAX_LINES = 1 << 18
_DIGEST = re.compile(rb"^[0-9a-f]{32}  -$", re.MULTILINE)


@dataclass(frozen=True)
class Command:
    """A command whose output is one number per line, so that a gap is detectable.

    input_mode:  how it treats its input: unread, half, whole or closed.
    late:        numbers that a child process prints after the command has exited.
    lag_s:       the delay before the client's output is read.
    """

    input: bytes
    input_mode: str
    reads_first: bool
    output: range
    errors: range
    late: range
    code: int
    lag_s: float

    @property
    def script(self) -> str:
        """Return the command for a shell."""
        read = {
            "unread": ":",
            "half": f"head -c {len(self.input) // 2} >/dev/null",
            "whole": "md5sum",
            "closed": "exec <&-",
        }[self.input_mode]
        write = f"{_seq(self.output)}; {_seq(self.errors)} >&2"
        steps = [read, write] if self.reads_first else [write, read]
        if self.late:
            steps.append(f"(usleep 50000; {_seq(self.late)}) &")
        return "; ".join([*steps, f"exit {self.code}"]).replace("&;", "&")

    @property
    def stdout(self) -> bytes:
        """Return the expected stdout."""
        lines = _lines(self.output)
        digest = b""
        if self.input_mode == "whole":
            digest = hashlib.md5(self.input, usedforsecurity=False).hexdigest().encode() + b"  -\n"
        return (digest + lines if self.reads_first else lines + digest) + _lines(self.late)

    @property
    def stderr(self) -> bytes:
        """Return the expected stderr."""
        return _lines(self.errors)

    def __str__(self) -> str:
        """Describe it in a line."""
        return f"{len(self.input)} bytes of input; sh -c {self.script!r}"


def random_command(seed: int, number: int, *, may_be_late: bool) -> Command:
    """Return the command that the seed and the number determine."""
    rng = random.Random(f"{seed}:{number}")
    return Command(
        input=rng.randbytes(_random_size(rng, _MAX_INPUT_BYTES)),
        input_mode=rng.choice(["unread", "half", "whole", "closed"]),
        reads_first=rng.random() < 0.5,
        output=_random_range(rng, _MAX_LINES),
        errors=_random_range(rng, 1 << 10),
        late=_random_range(rng, 1 << 10) if may_be_late and rng.random() < 0.2 else range(0),
        code=rng.choice(_CODES),
        lag_s=rng.choice([0, 0, 0, rng.random()]),
    )


def without_digest(output: bytes) -> bytes:
    """Mask the digest, so that the output no longer depends on the input."""
    return _DIGEST.sub(b"digest", output)


def _random_size(rng: random.Random, largest: int) -> int:
    """Return a log-uniform size, which may be 0."""
    return int(largest ** rng.random()) - 1


def _random_range(rng: random.Random, max_count: int) -> range:
    first = rng.randrange(1, 10**6)
    return range(first, first + _random_size(rng, max_count))


def _seq(numbers: range) -> str:
    return f"seq {numbers.start} {numbers.stop - 1}" if numbers else ":"


def _lines(numbers: range) -> bytes:
    return b"".join(b"%d\n" % number for number in numbers)
