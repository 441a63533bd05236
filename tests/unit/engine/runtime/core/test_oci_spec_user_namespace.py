"""The OCI spec of a container in a user namespace."""

from __future__ import annotations

from typing import Any

from engine.core.id_maps import IdMap, IdMaps
from engine.runtime.core.oci_spec import HOST, Namespaces, build_spec
from tests.unit.engine.runtime.core.spec_inputs import mounts_of, spec_input

USERS, GROUPS = [(100_000, 65_536)], [(200_000, 1000)]
IDS = IdMaps(IdMap.from_subordinate_ranges(USERS), IdMap.from_subordinate_ranges(GROUPS))
INSIDE = Namespaces(network="/run/netns/a", user="/run/userns/a")


def spec_of(ids: IdMaps = IDS, **more: Any) -> dict[str, Any]:
    """Return the configuration of a container in a user namespace."""
    return build_spec(spec_input(ids=ids, **{"namespaces": INSIDE, **more}))


def test_spec_has_the_user_namespace_path_and_id_mappings() -> None:
    """The runtime needs both, to give devices and terminals to the mapped root."""
    linux = spec_of()["linux"]

    assert {"type": "user", "path": "/run/userns/a"} in linux["namespaces"]
    assert linux["uidMappings"] == [{"containerID": 0, "hostID": 100_000, "size": 65_536}]
    assert linux["gidMappings"] == [{"containerID": 0, "hostID": 200_000, "size": 1000}]


def test_ping_group_range_is_limited_to_mapped_gids() -> None:
    """The kernel refuses a range with unmapped IDs."""
    assert spec_of()["linux"]["sysctl"]["net.ipv4.ping_group_range"] == "0 999"


def test_devpts_omits_an_unmapped_tty_gid() -> None:
    few = IdMaps(IDS.users, IdMap.from_subordinate_ranges([(200_000, 3)]))

    assert "gid=5" in mounts_of(spec_of())["/dev/pts"]["options"]
    assert not any("gid=" in option for option in mounts_of(spec_of(few))["/dev/pts"]["options"])


def test_host_mqueue_is_not_mounted_in_a_user_namespace() -> None:
    host_ipc = Namespaces(network="/run/netns/a", user="/run/userns/a", ipc=HOST)

    assert "/dev/mqueue" not in mounts_of(spec_of(namespaces=host_ipc))
    assert "/dev/mqueue" in mounts_of(build_spec(spec_input(namespaces=Namespaces(ipc=HOST))))


def test_without_maps_there_is_no_user_namespace() -> None:
    linux = build_spec(spec_input())["linux"]

    assert "user" not in {namespace["type"] for namespace in linux["namespaces"]}
    assert "uidMappings" not in linux
