"""The seccomp filter of a container, in the OCI runtime's format.

A profile in Docker's format has conditions (capabilities, architectures, kernel). The runtime's
format has none, so they are evaluated here.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from functools import lru_cache
from typing import Any

import msgspec

from engine.runtime.core import seccomp_syscalls as calls
from skep.api.errors import InvalidArgument
from skep.api.go_json import decode_like_go

# Maps `uname -m` to the architecture's name in profiles and its seccomp ABIs, the native ABI first.
_ARCHITECTURES: Mapping[str, tuple[str, tuple[str, ...]]] = {
    "x86_64": ("amd64", ("SCMP_ARCH_X86_64", "SCMP_ARCH_X86", "SCMP_ARCH_X32")),
    "aarch64": ("arm64", ("SCMP_ARCH_AARCH64", "SCMP_ARCH_ARM")),
    "armv7l": ("arm", ("SCMP_ARCH_ARM",)),
    "armv6l": ("arm", ("SCMP_ARCH_ARM",)),
    "i686": ("386", ("SCMP_ARCH_X86",)),
    "ppc64le": ("ppc64le", ("SCMP_ARCH_PPC64LE",)),
    "s390x": ("s390x", ("SCMP_ARCH_S390X", "SCMP_ARCH_S390")),
    "riscv64": ("riscv64", ("SCMP_ARCH_RISCV64",)),
}
_ARCHITECTURE_ALIASES = {"amd64": {"amd64", "x32", "x86"}, "arm64": {"arm64", "arm"}}
_X32 = "SCMP_ARCH_X32"
_EPERM, _ENOSYS = 1, 38
# Allowed arguments of personality(2): PER_LINUX and PER_LINUX32, each also with UNAME26, and
# the value that queries the current personality.
_PERSONALITIES = (0x0, 0x8, 0x20000, 0x20008, 0xFFFFFFFF)
_NAMESPACE_FLAGS = 0x7E020000  # the CLONE_NEW* flags of clone(2)
_MASK_32 = 0xFFFFFFFF
# The address families from 0 to 47 without AF_ALG (38) and AF_VSOCK (40), as (mask, value).
# Masks are needed because the kernel reads only 32 bits of the argument; a comparison reads all 64.
_SOCKET_FAMILY_MASKS = (
    (_MASK_32 ^ 31, 0),
    (_MASK_32 ^ 3, 32),
    (_MASK_32 ^ 1, 36),
    (_MASK_32, 39),
    (_MASK_32, 41),
    (_MASK_32 ^ 1, 42),
    (_MASK_32 ^ 3, 44),
)


@lru_cache(maxsize=32)
def default_filter(
    capabilities: frozenset[str], architecture: str, kernel: tuple[int, int], *, x32: bool = True
) -> Mapping[str, Any]:
    """Return the default seccomp filter of containers.

    `architecture` is as in `uname -m`. With `x32` False, that ABI is omitted: the runtime spends a
    few milliseconds compiling each ABI at every process start. The result is cached, so callers
    must not modify it.
    """
    name, filter_architectures = _ARCHITECTURES.get(architecture, (architecture, ()))
    if not x32:
        filter_architectures = tuple(arch for arch in filter_architectures if arch != _X32)
    allowed = {*calls.ALWAYS, *calls.BY_ARCHITECTURE.get(name, ())}
    if kernel >= (4, 8):
        allowed.update(calls.SINCE_4_8)
    for capability in capabilities:
        allowed.update(calls.BY_CAPABILITY.get(capability, ()))
    rules = [_allow(sorted(allowed))]
    rules += [
        _allow(["socket"], _masked_arg_equals(0, mask, value))
        for mask, value in _SOCKET_FAMILY_MASKS
    ]
    rules += [_allow(["personality"], _arg_equals(0, value)) for value in _PERSONALITIES]
    if "CAP_SYS_ADMIN" not in capabilities:
        # Creating namespaces requires CAP_SYS_ADMIN. clone3 passes its flags in memory, which a
        # filter cannot read, so return ENOSYS for it: programs then fall back to clone.
        flags_index = 1 if name == "s390x" else 0
        rules.append(_allow(["clone"], _masked_arg_equals(flags_index, _NAMESPACE_FLAGS, 0)))
        rules.append({"names": ["clone3"], "action": "SCMP_ACT_ERRNO", "errnoRet": _ENOSYS})
    return {
        "defaultAction": "SCMP_ACT_ERRNO",
        "defaultErrnoRet": _EPERM,
        "architectures": list(filter_architectures),
        "syscalls": rules,
    }


def parse_profile(
    text: str, capabilities: frozenset[str], architecture: str, kernel: tuple[int, int]
) -> dict[str, Any]:
    """Convert a custom profile in Docker's JSON format to the OCI format.

    Errors:  InvalidArgument `Decoding seccomp profile failed: …`.
    """
    try:
        profile: _Profile = decode_like_go(text, _Profile)
    except msgspec.MsgspecError as error:
        raise InvalidArgument(f"Decoding seccomp profile failed: {error}") from error
    if profile.architectures and profile.archMap:
        raise InvalidArgument("use either 'architectures' or 'archMap'")
    name, abis = _ARCHITECTURES.get(architecture, (architecture, ()))
    result: dict[str, Any] = {"defaultAction": profile.defaultAction}
    if profile.defaultErrnoRet is not None:
        result["defaultErrnoRet"] = profile.defaultErrnoRet
    if profile.flags:
        result["flags"] = profile.flags
    architectures = list(profile.architectures or [])
    for entry in profile.archMap or []:
        if abis and entry.architecture == abis[0]:
            architectures = [entry.architecture, *(entry.subArchitectures or [])]
    if architectures:
        result["architectures"] = architectures
    names = _ARCHITECTURE_ALIASES.get(name, {name})
    result["syscalls"] = [
        _to_oci_rule(rule)
        for rule in profile.syscalls or []
        if _applies(rule, capabilities, names, kernel)
    ]
    return result


class _Argument(msgspec.Struct, frozen=True):
    index: int
    value: int
    op: str
    valueTwo: int = 0  # noqa: N815  (the profile's spelling)


class _Conditions(msgspec.Struct, frozen=True):
    caps: list[str] | None = None
    arches: list[str] | None = None
    minKernel: str = ""  # noqa: N815  (the profile's spelling)


class _Rule(msgspec.Struct, frozen=True):
    action: str
    name: str = ""
    names: list[str] | None = None
    args: list[_Argument] | None = None
    errnoRet: int | None = None  # noqa: N815  (the profile's spelling)
    includes: _Conditions | None = None
    excludes: _Conditions | None = None


class _ArchitectureMap(msgspec.Struct, frozen=True):
    architecture: str
    subArchitectures: list[str] | None = None  # noqa: N815  (the profile's spelling)


class _Profile(msgspec.Struct, frozen=True):
    defaultAction: str  # noqa: N815  (the profile's spelling)
    defaultErrnoRet: int | None = None  # noqa: N815  (the profile's spelling)
    architectures: list[str] | None = None
    archMap: list[_ArchitectureMap] | None = None  # noqa: N815  (the profile's spelling)
    flags: list[str] | None = None
    syscalls: list[_Rule] | None = None


def _applies(
    rule: _Rule, capabilities: frozenset[str], architecture_names: set[str], kernel: tuple[int, int]
) -> bool:
    includes, excludes = rule.includes or _Conditions(), rule.excludes or _Conditions()
    return (
        set(includes.caps or ()) <= capabilities
        and (not includes.arches or not architecture_names.isdisjoint(includes.arches))
        and (not includes.minKernel or kernel >= _parse_kernel_version(includes.minKernel))
        and capabilities.isdisjoint(excludes.caps or ())
        and architecture_names.isdisjoint(excludes.arches or ())
        and (not excludes.minKernel or kernel < _parse_kernel_version(excludes.minKernel))
    )


def _parse_kernel_version(text: str) -> tuple[int, int]:
    major, _, minor = text.partition(".")
    if not (major.isdecimal() and minor.isdecimal() and len(text) <= 16):
        raise InvalidArgument(f"Decoding seccomp profile failed: invalid kernel version: {text}")
    return int(major), int(minor)


def _to_oci_rule(rule: _Rule) -> dict[str, Any]:
    if bool(rule.name) == bool(rule.names):
        raise InvalidArgument("use either 'name' or 'names'")
    result: dict[str, Any] = {"names": rule.names or [rule.name], "action": rule.action}
    if rule.args:
        result["args"] = [msgspec.structs.asdict(argument) for argument in rule.args]
    if rule.errnoRet is not None:
        result["errnoRet"] = rule.errnoRet
    return result


def _allow(names: Iterable[str], argument: Mapping[str, Any] | None = None) -> dict[str, Any]:
    result: dict[str, Any] = {"names": list(names), "action": "SCMP_ACT_ALLOW"}
    if argument:
        result["args"] = [argument]
    return result


def _arg_equals(index: int, value: int) -> dict[str, Any]:
    return {"index": index, "value": value, "op": "SCMP_CMP_EQ"}


def _masked_arg_equals(index: int, mask: int, value: int) -> dict[str, Any]:
    return {"index": index, "value": mask, "valueTwo": value, "op": "SCMP_CMP_MASKED_EQ"}
