"""Images and tasks on the daemon of the fixture `api`."""

from msgspec.structs import replace

from engine.access.tasks import create_admission
from engine.containers.create import create
from engine.images.record import LayerRecord
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.references import parse_normalized
from skep.api.types.cluster.assignments import Confinement
from skep.api.types.containers import ContainerConfig, ContainerCreateRequest, HostConfig
from tests.fakes.node import IMAGE, LAYER

BIND_OPTIONS = {"type": "none", "o": "bind", "device": "/etc"}


async def create_task(
    api,
    *mounts,
    owner="web",
    confinement=Confinement.NONE,
    files=None,
    image="busybox",
    labels=None,
    **host_config,
):
    request = ContainerCreateRequest(
        Image=image,
        Labels={"com.docker.swarm.task": "", **(labels or {})},
        HostConfig=HostConfig(Mounts=list(mounts), **host_config),
    )
    admission = create_admission(api.env, owner, confinement)
    response = await create(
        api.env, request, "", files, is_task=True, owner=owner, admission=admission
    )
    return response.Id


async def add_image(api, names=("odd:latest",), owner="", **config):
    """Store an image: in the scope of a stack, or shared. Return its id."""
    admission = create_admission(api.env, owner, Confinement.NONE)
    is_shared = admission is UNRESTRICTED
    store = api.daemon.images if is_shared else admission.select_images(owner).store
    image = replace(IMAGE, id="sha256:" + "b" * 64, config=ContainerConfig(Cmd=["sh"], **config))
    references = [str(parse_normalized(name)) for name in names]
    await store.put(image, [LayerRecord(LAYER, LAYER, 1000)], references)
    return image.id
