"""Services with pinned images on the simulated cluster."""

from msgspec.structs import replace

from skep.api.types.distribution.cluster_images import ImageGrant
from tests.stateful.specs import with_container
from tests.unit.manager.inventory.world import create, update, with_placement
from tests.unit.manager.orchestrator.core.world import replicas, spec

__all__ = ["create", "update"]

REPOSITORY = "docker.io/library/web"


def digest(number):
    return "sha256:" + f"{number:02x}" * 32


def pin(number):
    return f"web:1@{digest(number)}"


def grant(number):
    return ImageGrant(Repository=REPOSITORY, Digest=digest(number))


def web(number=1, *, name="web", image="", count=1):
    return with_container(replace(spec(replicas(count)), Name=name), Image=image or pin(number))


def on_node(service, node_id):
    return with_placement(service, Constraints=[f"node.id=={node_id}"])


def short_name(number):
    return f"web@{digest(number)[7:19]}"
