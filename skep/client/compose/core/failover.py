"""Expand a service with `skep.failover` into three members that run Patroni and etcd.

The result equals the hand-written examples/failover/compose.yaml. The label itself is dropped, so
the managers see an ordinary replication group.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Any, Final

from skep.api.labels.table.databases import FAILOVER, MEMBER_COUNT, MEMBER_PROGRAM
from skep.api.labels.table.replication import (
    REPLICATION_LAG,
    REPLICATION_PRIMARY,
    REPLICATION_SWITCHOVER,
    REPLICATION_SYNCED,
)
from skep.api.labels.table.services import STATEFUL, VOLUME_USE
from skep.api.types.data.claims import VolumeUse
from skep.api.types.deploys.stack_builds import MAIN_CONTEXT, BuildSettings
from skep.client.compose.core.build_schema import SERVICE_SCHEME
from skep.client.compose.core.builds import BuildDefinition, ServiceBuild, derive_repository
from skep.client.compose.core.failover_conflicts import (
    find_data_mount,
    get_labels,
    get_secret_key,
    get_state_key,
    iter_conflicts,
)
from skep.client.compose.core.namespace import Namespace
from skep.client.compose.core.values import Section
from skep.process.times import DAY_NS, MINUTE_NS, SECOND_NS

BASE_SUFFIX: Final = ".base"  # of the build that a member extends; no service has a dot in its name
STATE_PATH: Final = "/var/lib/skep-member"
STOP_GRACE_PERIOD_NS: Final = MINUTE_NS
# The first member keeps the single server's volume.
DATA_SUFFIX: Final = '{{if ne .Task.Slot "1"}}-{{.Task.Slot}}{{end}}'
MEMBER_LABELS: Final = {
    STATEFUL.name: "true",
    REPLICATION_PRIMARY.name: "http://localhost:8009/primary",
    REPLICATION_SYNCED.name: "http://localhost:8009/synced",
    REPLICATION_LAG.name: "http://localhost:8009/lag",
    REPLICATION_SWITCHOVER.name: f"{MEMBER_PROGRAM} switchover",
}

_BASE_CONTEXT: Final = "database"
_HEALTH_CHECK: Final[Mapping[str, Any]] = {
    "test": ["CMD", MEMBER_PROGRAM, "health"],
    "interval": 10 * SECOND_NS,
    "timeout": 30 * SECOND_NS,
    "start_period": DAY_NS,  # a member may wait for the others, or clone a large database
    "start_interval": SECOND_NS,
}


def expand_failover(namespace: Namespace, builds: dict[str, ServiceBuild], context: str) -> bool:
    """Expand the model's services with failover, add their builds, and return whether any exist.

    context:  the folder with the Dockerfile of a member.
    Errors:  ComposeError.
    """
    services, report = namespace.model["services"], namespace.report
    keys = [key for key in sorted(services) if _has_failover(services[key])]
    for key in keys:
        for location, text in iter_conflicts(namespace, key):
            report.reject(location, text)
        report.check()
        _add_note(namespace, key)
        image = _add_builds(namespace, key, builds, context)
        _add_volumes_and_secret(namespace, key)
        services[key] = _build_member(key, services[key], image)
    return bool(keys)


def _has_failover(service: Section) -> bool:
    text = get_labels(service).get(FAILOVER.name)
    return text is not None and FAILOVER.read({FAILOVER.name: FAILOVER.normalize(text)})


def _add_note(namespace: Namespace, key: str) -> None:
    has_check = "healthcheck" in namespace.model["services"][key]
    namespace.report.add_note(
        "failover",
        f"service {namespace.qualify_service(key)}",
        "runs as three members on three nodes, with Patroni and etcd added to its image"
        + (", and with their health check in place of the file's" if has_check else ""),
        "`skep stack config` prints the result",
    )


def _add_builds(
    namespace: Namespace, key: str, builds: dict[str, ServiceBuild], context: str
) -> str:
    """Put the member's build on top of a service's image or build, and return the new image."""
    services, name = namespace.model["services"], namespace.qualify_service(key)
    base_image, image = services[key]["image"], derive_repository(namespace.name, key)
    platform = services[key].get("platform", "").lower()
    platforms: tuple[str, ...] = (platform,) if "/" in platform else ()
    settings = BuildSettings(Dockerfile="Dockerfile", Args={"BASE": base_image})
    if (base := builds.get(name)) is not None:
        for other in (k for k, s in services.items() if s.get("image") == base_image):
            builds.setdefault(namespace.qualify_service(other), base)  # it has shared that build
        base_name = name + BASE_SUFFIX
        base_image = base_image if base.has_image else f"{image}-base"
        builds[base_name] = replace(base, image=base_image, is_active=False)
        platforms = base.definition.platforms
        settings = BuildSettings(
            Dockerfile="Dockerfile",
            Args={"BASE": _BASE_CONTEXT},
            NamedContexts={_BASE_CONTEXT: SERVICE_SCHEME + base_name},
        )
    builds[name] = ServiceBuild(
        definition=BuildDefinition(
            settings=settings,
            directories={MAIN_CONTEXT: context},
            platforms=platforms,
            digests=base.definition.digests if base else {},
        ),
        image=image,
        is_active=True,
        has_image=False,
        prefers_registry=False,
        member_base=base_image,
        warnings=base.warnings if base else (),
    )
    return image


def _add_volumes_and_secret(namespace: Namespace, key: str) -> None:
    model = namespace.model
    mount = find_data_mount(model["services"][key])
    assert mount is not None
    name, volume = namespace.find("volumes", mount["source"], mount.location)
    model["volumes"][mount["source"]] = data = volume.copy()
    data["name"] = name + DATA_SUFFIX
    if data.get("external"):
        data["external"] = True  # the older form holds the name
    model["volumes"][get_state_key(key)] = Section(
        mount.location,
        name=namespace.qualify(get_state_key(key)) + "-{{.Task.Slot}}",
        labels={VOLUME_USE.name: VolumeUse.MEMBER.value},
    )
    model["secrets"][get_secret_key(key)] = Section(mount.location, driver="generate")


def _build_member(key: str, service: Section, image: str) -> Section:
    member, location, secret = service.copy(), service.location, get_secret_key(key)
    state = Section(location, type="volume", source=get_state_key(key), target=STATE_PATH)
    member.update(
        image=image,
        entrypoint=[MEMBER_PROGRAM],
        healthcheck=Section(location, **_HEALTH_CHECK),
        secrets=[*service.get("secrets", ()), Section(location, source=secret)],
        volumes=[*service["volumes"], state],
    )
    member.setdefault("stop_grace_period", STOP_GRACE_PERIOD_NS)
    _detach(member, "environment").update(
        SKEP_MEMBER_SERVICE="{{.Service.Name}}",
        SKEP_MEMBER_SLOT="{{.Task.Slot}}",
        SKEP_MEMBER_SECRET_FILE=f"/run/secrets/{secret}",
    )
    deploy = _detach(member, "deploy")
    deploy["replicas"] = MEMBER_COUNT
    _detach(deploy, "placement")["max_replicas_per_node"] = 1
    labels = _detach(deploy, "labels")
    labels.update(MEMBER_LABELS)
    del labels[FAILOVER.name]
    return member


def _detach(parent: Section, key: str) -> Section:
    """Give a section its own copy of a child, which `extends` may share between services."""
    child: Section = parent.get(key, Section(parent.location)).copy()
    parent[key] = child
    return child
