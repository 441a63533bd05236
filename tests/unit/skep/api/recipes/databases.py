"""A declared database whose volume is a folder."""

from skep.api.recipes.declared import find_database
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.containers import Mount
from skep.api.types.tasks import TaskSpec


def declare(kind, folder="/data", **fields):
    container = ContainerSpec(Mounts=[Mount(Type="volume", Target=str(folder))], **fields)
    labels = {"skep.database": kind, "skep.database.path": f"{folder}/db"}
    return find_database(TaskSpec(ContainerSpec=container), labels)
