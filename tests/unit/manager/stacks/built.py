"""Services with built images, as the client sends them."""

from msgspec.structs import replace

from skep.api.types.containers import Mount, VolumeOptions
from skep.api.types.deploys.stack_builds import format_built_from
from skep.api.types.nodes import Platform
from skep.api.wire_version import build_version_plugins
from tests.stateful.specs import with_container
from tests.unit.manager.orchestrator.core.world import replicas
from tests.unit.manager.stacks.harness import service

DIGEST = f"sha256:{'a' * 64}"


def volume(name, target, labels=None):
    options = VolumeOptions(Labels=labels or {})
    return Mount(Type="volume", Source=name, Target=target, VolumeOptions=options)


def built(name, digit, *mounts, source=None, labels=None, **options):
    """Return a service whose digest repeats a digit, and whose image is named after it."""
    digest = f"sha256:{str(digit) * 64}"
    labels = {"skep.built-from": format_built_from(source or f"s{digit}", digest), **(labels or {})}
    spec = service(name, f"shop-{name}:latest@{digest}", replicas(1), labels=labels, **options)
    return with_container(spec, Mounts=[*mounts])


def set_node(shop, name, architecture="x86_64", availability="active", version=3):
    def change(tx):
        node = tx.nodes.require(name)
        engine = replace(node.description.Engine, Plugins=build_version_plugins(version))
        platform = Platform(architecture, "linux")
        description = replace(node.description, Platform=platform, Engine=engine)
        spec = replace(node.spec, Availability=availability)
        tx.nodes.update(replace(node, description=description, spec=spec))

    shop.call(shop.env.store.update(change))
