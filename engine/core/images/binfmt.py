"""Programs as files: the platform that one is for, and the kernel's handlers that run it.

Source:  elf(5), and the kernel's documentation of binfmt_misc.
"""

from __future__ import annotations

import re
import struct
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from engine.core.images.manifest import Platform

HEADER_BYTES = 128
"""What the kernel looks at of a program."""

_ELF = b"\x7fELF"
_LITTLE = 1
# Class (1: 32 bits, 2: 64), byte order (1: little, 2: big) and number of each architecture.
_MACHINES = {
    (2, 1, 62): ("amd64", ("",)),
    (1, 1, 3): ("386", ("",)),
    (2, 1, 183): ("arm64", ("",)),
    (1, 1, 40): ("arm", ("v7", "v6")),
    (2, 1, 243): ("riscv64", ("",)),
    (2, 1, 21): ("ppc64le", ("",)),
    (2, 2, 22): ("s390x", ("",)),
    (2, 1, 258): ("loong64", ("",)),
    (2, 1, 8): ("mips64le", ("",)),
    (2, 2, 8): ("mips64", ("",)),
}
_FIELD = re.compile(r"^(interpreter|flags:|offset|magic|mask) ?(.*)$", re.MULTILINE)


@dataclass(frozen=True, slots=True)
class BinfmtHandler:
    """An interpreter for programs that begin so; `mask` says which bits of `magic` count.

    `is_fixed`: it was opened when it was registered, and works in any root directory.
    """

    interpreter: str
    magic: bytes
    mask: bytes
    offset: int = 0
    is_fixed: bool = False

    def matches(self, program: bytes) -> bool:
        """Return whether the kernel gives a program with this beginning to the interpreter."""
        part = program[self.offset : self.offset + len(self.magic)]
        return len(part) == len(self.magic) and all(
            (a ^ b) & bits == 0 for a, b, bits in zip(part, self.magic, self.mask, strict=True)
        )


def read_handlers(files: Iterable[str]) -> list[BinfmtHandler]:
    """Return the enabled handlers of files in binfmt_misc, but those for names of files."""
    found = []
    for text in files:
        fields = dict(_FIELD.findall(text))
        if not text.startswith("enabled") or "magic" not in fields:
            continue
        magic = bytes.fromhex(fields["magic"])
        found.append(
            BinfmtHandler(
                interpreter=fields.get("interpreter", ""),
                magic=magic,
                mask=bytes.fromhex(fields.get("mask", "ff" * len(magic))),
                offset=int(fields.get("offset", "0")),
                is_fixed="F" in fields.get("flags:", ""),
            )
        )
    return found


def platform_of(program: bytes) -> Platform | None:
    """Return the platform of a program by its first bytes, None for a script or what is unknown."""
    if len(program) < 20 or not program.startswith(_ELF):
        return None
    order = "<" if program[5] == _LITTLE else ">"
    (machine,) = struct.unpack_from(f"{order}H", program, 18)
    architecture, variants = _MACHINES.get((program[4], program[5], machine), ("", ("",)))
    if not architecture:
        return None
    return Platform(os="linux", architecture=architecture, variant=variants[0])


def emulated_platforms(handlers: Sequence[BinfmtHandler]) -> list[Platform]:
    """Return the platforms whose programs handlers run in a container."""
    return [
        Platform(os="linux", architecture=architecture, variant=variant)
        for key, (architecture, variants) in _MACHINES.items()
        if any(handler.is_fixed and handler.matches(_header(*key)) for handler in handlers)
        for variant in variants
    ]


def _header(bits: int, order: int, machine: int) -> bytes:
    """Return how an executable of an architecture begins."""
    ident = _ELF + bytes([bits, order, 1]) + bytes(9)
    rest = struct.pack(f"{'<' if order == _LITTLE else '>'}HHI", 2, machine, 1)
    return (ident + rest).ljust(HEADER_BYTES, b"\0")
