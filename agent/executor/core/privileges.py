"""Convert a task's `Privileges` to the `SecurityOpt` list of its container."""

from __future__ import annotations

from skep.api.errors import InvalidArgument, Unsupported
from skep.api.types.container_spec import Privileges, SeccompOptions, SELinuxContext


def build_security_options(privileges: Privileges | None) -> list[str]:
    """Return the SecurityOpt of a container.

    Errors:  Unsupported for Windows credential specs, InvalidArgument.
    """
    if privileges is None:
        return []
    if privileges.CredentialSpec is not None:
        raise Unsupported(
            "credential specs are for Windows containers: this node runs Linux containers"
        )
    options = _build_selinux_options(privileges.SELinuxContext)
    options += _build_seccomp_options(privileges.Seccomp)
    if privileges.AppArmor is not None and privileges.AppArmor.Mode == "disabled":
        options.append("apparmor=unconfined")
    if privileges.NoNewPrivileges:
        options.append("no-new-privileges=true")
    return options


def _build_selinux_options(context: SELinuxContext | None) -> list[str]:
    if context is None:
        return []
    if context.Disable:
        return ["label=disable"]
    parts = {
        "user": context.User,
        "role": context.Role,
        "type": context.Type,
        "level": context.Level,
    }
    return [f"label={name}:{value}" for name, value in parts.items() if value]


def _build_seccomp_options(seccomp: SeccompOptions | None) -> list[str]:
    match seccomp.Mode if seccomp is not None else "":
        case "" | "default":
            return []
        case "unconfined":
            return ["seccomp=unconfined"]
        case "custom":
            assert seccomp is not None
            return [f"seccomp={seccomp.Profile.decode('utf-8', 'replace')}"]
        case other:
            raise InvalidArgument(f'unsupported seccomp mode: "{other}"')
