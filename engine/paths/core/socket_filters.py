"""Classic BPF socket filters that select the frames for the prober to read.

Source:  the kernel's Documentation/networking/filter.rst.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from engine.overlay.core.source_filter import NODES_ETHER_TYPE
from engine.paths.core import frames

Program = list[tuple[int, int, int, int]]

_LOAD_HALF, _LOAD_BYTE, _AND, _JUMP_IF_EQUAL, _RETURN = 0x28, 0x30, 0x54, 0x15, 0x06
_ETHER_TYPE_OFFSET, _FRAGMENT_OFFSET = 12, 20
_CAPTURED_BYTES: Final = 80


class _Field(NamedTuple):
    """A condition: the byte or half-word at `offset`, under `mask`, equals `value`."""

    load: int
    offset: int
    value: int
    mask: int = 0xFFFF


def build_reply_filter() -> Program:
    """Return the program that accepts probe replies."""
    rules = []
    for version, start in _list_transport_offsets():
        rules += [
            [
                *_match_protocol(version, frames.ICMP[version]),
                _Field(_LOAD_BYTE, start, frames.ECHO_REPLY[version]),
                _Field(_LOAD_HALF, start + 4, frames.MARKER),
            ],
            [
                *_match_protocol(version, frames.TCP),
                _Field(_LOAD_BYTE, start + 13, frames.RST),
                _Field(_LOAD_HALF, start + 2, frames.MARKER),
            ],
        ]
    return _compile(rules)


def build_traffic_filter() -> Program:
    """Return the program that accepts SYN-ACKs, which prove that a path works both ways."""
    flags = frames.SYN | frames.ACK
    return _compile(
        [
            [*_match_protocol(version, frames.TCP), _Field(_LOAD_BYTE, start + 13, flags, flags)]
            for version, start in _list_transport_offsets()
        ]
    )


def build_role_filter() -> Program:
    """Return the program that accepts questions and answers about roles."""
    return _compile([[_Field(_LOAD_HALF, _ETHER_TYPE_OFFSET, NODES_ETHER_TYPE)]])


def _list_transport_offsets() -> Iterator[tuple[int, int]]:
    for version, header_bytes in frames.IP_HEADER_BYTES.items():
        yield version, frames.ETHERNET_BYTES + header_bytes


def _match_protocol(version: int, protocol: int) -> Iterator[_Field]:
    yield _Field(_LOAD_HALF, _ETHER_TYPE_OFFSET, frames.ETHER_TYPES[version])
    yield _Field(_LOAD_BYTE, frames.ETHERNET_BYTES + frames.PROTOCOL_OFFSETS[version], protocol)
    if version == 4:
        yield _Field(_LOAD_HALF, _FRAGMENT_OFFSET, 0, 0x1FFF)


def _compile(rules: Sequence[Sequence[_Field]]) -> Program:
    """Return a program that accepts a frame if it meets all conditions of any rule."""
    program = []
    for rule in rules:
        for number, field in enumerate(rule, start=1):
            to_next_rule = 3 * (len(rule) - number) + 1
            program += [
                (field.load, 0, 0, field.offset),
                (_AND, 0, 0, field.mask),
                (_JUMP_IF_EQUAL, 0, to_next_rule, field.value),
            ]
        program.append((_RETURN, 0, 0, _CAPTURED_BYTES))
    program.append((_RETURN, 0, 0, 0))
    return program
