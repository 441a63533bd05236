"""Binaries of other architectures, and the binfmt_misc handlers that run them."""

from __future__ import annotations

from engine.images.core.binfmt import detect_platform, emulated_platforms, parse_handlers
from skep.registry.core.manifest import OciPlatform

# As Debian's qemu-user-static registers it, without and with the flag F.
ARM64 = """enabled
interpreter /usr/bin/qemu-aarch64-static
flags: OCF
offset 0
magic 7f454c460201010000000000000000000200b700
mask ffffffffffffff00fffffffffffffffffeffffff
"""
ARM = """enabled
interpreter /usr/bin/qemu-arm-static
flags: F
offset 0
magic 7f454c4601010100000000000000000002002800
mask ffffffffffffff00fffffffffffffffffeffffff
"""
JAVA = "enabled\ninterpreter /usr/bin/jexec\nflags: \nextension .jar\n"


def test_emulated_platforms_need_enabled_fixed_handlers() -> None:
    """Without the flag F, a container would not find the interpreter."""
    arm64 = OciPlatform(os="linux", architecture="arm64")
    arm = [OciPlatform(os="linux", architecture="arm", variant=variant) for variant in ("v7", "v6")]

    assert [arm64, *arm] == emulated_platforms(parse_handlers([JAVA, ARM64, ARM]))
    assert emulated_platforms(parse_handlers([ARM64.replace("OCF", "OC")])) == []
    assert emulated_platforms(parse_handlers([ARM64.replace("enabled", "disabled")])) == []


def test_platform_is_read_from_the_elf_header() -> None:
    """Scripts and truncated headers have no platform."""
    own = bytes.fromhex("7f454c46020101000000000000000000 03003e0001000000")

    assert detect_platform(own) == OciPlatform(os="linux", architecture="amd64")
    assert detect_platform(b"#!/bin/sh\n") is detect_platform(own[:19]) is None
