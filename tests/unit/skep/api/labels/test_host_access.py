"""The labels that give a service privileges on its node."""

from __future__ import annotations

import pytest

from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.host_access import check_host_labels, list_privileges, parse_host_access
from skep.api.labels.table.privileges import PRIVILEGES
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import TaskSpec


def test_lists_tolerate_spaces_quotes_and_repeats() -> None:
    access = parse_host_access(
        {
            f"{PRIVILEGES.prefix}namespaces": '"pid, ipc,\npid,"',
            f"{PRIVILEGES.prefix}security-opt": "label=level:s0:c1,c2,seccomp=unconfined",
            f"{PRIVILEGES.prefix}device-cgroup-rules": "b 8:0 r,c 1:* rw",
        }
    )

    assert access.namespaces == ("pid", "ipc")
    assert access.security_options == ("label=level:s0:c1,c2", "seccomp=unconfined")
    assert access.device_rules == ("b 8:0 r", "c 1:* rw")


@pytest.mark.parametrize(
    ("name", "value", "expected"),
    [
        ("privileged", "yes", ("privileged",)),
        ("privileged", "false", ()),
        ("devices", "/dev/fuse", ("devices",)),
        ("devices", "", ()),
        ("device-cgroup-rules", "a *:* rwm", ("devices",)),
        ("gpus", "all", ("devices",)),
        ("namespaces", "cgroup", ("host-namespaces",)),
        ("security-opt", "no-new-privileges", ()),
        ("security-opt", "no-new-privileges=false", ("security-options",)),
        ("security-opt", "no-new-privileges,writable-cgroups", ("security-options",)),
    ],
)
def test_label_needs_its_privilege(name: str, value: str, expected: tuple[str, ...]) -> None:
    assert list_privileges({PRIVILEGES.prefix + name: value}) == expected


@pytest.mark.parametrize(
    ("name", "value", "message"),
    [
        ("privileged", "maybe", "write true or false"),
        ("devices", "fuse", "'fuse' is invalid"),
        ("devices", "/dev/a:/dev/b:x", "is invalid"),
        ("devices", "/dev/a," * 1000, "longer than 4096"),
        ("devices", "reserved", "needs a reservation"),
        ("device-cgroup-rules", "c 1 r", "TYPE MAJOR:MINOR ACCESS"),
        ("gpus", "0", "write all, a number"),
        ("namespaces", "net", "use the network host"),
        ("namespaces", "uts", "remove the hostname"),
        ("security-opt", "seccomp=/profile.json", "is invalid"),
    ],
)
def test_invalid_label_is_refused_with_a_hint(name: str, value: str, message: str) -> None:
    template = TaskSpec(ContainerSpec=ContainerSpec(Hostname="web"))

    with pytest.raises(InvalidSpec, match=f"label {PRIVILEGES.prefix}{name}: .*{message}"):
        check_host_labels(
            ServiceSpec(Labels={PRIVILEGES.prefix + name: value}, TaskTemplate=template)
        )
