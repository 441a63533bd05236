"""Detect the platform of ELF binaries, and parse the binfmt_misc handlers that emulate them.

Source:  elf(5), and the kernel's documentation of binfmt_misc.
"""

from __future__ import annotations

import re
import struct
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from skep.registry.core.manifest import OciPlatform

HEADER_BYTES = 128
"""The number of leading bytes of a binary that the kernel compares with a handler's magic."""

_ELF_MAGIC = b"\x7fELF"
_LITTLE_ENDIAN = 1
# Maps (EI_CLASS, EI_DATA, e_machine) to an OCI architecture and its variants.
# EI_CLASS: 1 is 32-bit, 2 is 64-bit. EI_DATA: 1 is little-endian, 2 is big-endian.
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
    """An interpreter for binaries with this `magic`; `mask` selects the bits that must match.

    `is_fixed` is the `F` flag: the kernel opened the interpreter at registration, so it also works
    inside containers.
    """

    interpreter: str
    magic: bytes
    mask: bytes
    offset: int = 0
    is_fixed: bool = False

    def matches(self, header: bytes) -> bool:
        """Return whether the kernel passes a binary with this header to the interpreter."""
        part = header[self.offset : self.offset + len(self.magic)]
        return len(part) == len(self.magic) and all(
            (a ^ b) & bits == 0 for a, b, bits in zip(part, self.magic, self.mask, strict=True)
        )


def parse_handlers(files: Iterable[str]) -> list[BinfmtHandler]:
    """Parse binfmt_misc entries; skip those that are disabled or match by file extension."""
    handlers = []
    for content in files:
        fields = dict(_FIELD.findall(content))
        if not content.startswith("enabled") or "magic" not in fields:
            continue
        magic = bytes.fromhex(fields["magic"])
        handlers.append(
            BinfmtHandler(
                interpreter=fields.get("interpreter", ""),
                magic=magic,
                mask=bytes.fromhex(fields.get("mask", "ff" * len(magic))),
                offset=int(fields.get("offset", "0")),
                is_fixed="F" in fields.get("flags:", ""),
            )
        )
    return handlers


def detect_platform(header: bytes) -> OciPlatform | None:
    """Return a binary's platform from its header; None for scripts and unknown formats."""
    # EI_CLASS is at offset 4, EI_DATA at offset 5, and the 16-bit e_machine at offset 18.
    if len(header) < 20 or not header.startswith(_ELF_MAGIC):
        return None
    byte_order = "<" if header[5] == _LITTLE_ENDIAN else ">"
    (machine,) = struct.unpack_from(f"{byte_order}H", header, 18)
    architecture, variants = _MACHINES.get((header[4], header[5], machine), ("", ("",)))
    if not architecture:
        return None
    return OciPlatform(os="linux", architecture=architecture, variant=variants[0])


def emulated_platforms(handlers: Sequence[BinfmtHandler]) -> list[OciPlatform]:
    """Return the platforms that the handlers can emulate inside a container."""
    return [
        OciPlatform(os="linux", architecture=architecture, variant=variant)
        for key, (architecture, variants) in _MACHINES.items()
        if any(
            handler.is_fixed and handler.matches(_build_elf_header(*key)) for handler in handlers
        )
        for variant in variants
    ]


def _build_elf_header(elf_class: int, elf_data: int, machine: int) -> bytes:
    """Build a minimal ELF executable header for an architecture."""
    # e_ident, then e_type (ET_EXEC), e_machine and e_version.
    ident = _ELF_MAGIC + bytes([elf_class, elf_data, 1]) + bytes(9)
    rest = struct.pack(f"{'<' if elf_data == _LITTLE_ENDIAN else '>'}HHI", 2, machine, 1)
    return (ident + rest).ljust(HEADER_BYTES, b"\0")
