"""Choose and reserve the volumes for a task's cluster mounts, or explain why there are none."""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

from msgspec.structs import replace

from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.node import Node
from manager.state.objects.task import Task
from manager.state.objects.volume import Publication, Volume
from manager.state.queries.mounts import has_placeholders, list_cluster_mounts
from manager.volumes.core.publications import find_conflicting_publication, reserve
from skep.api.container_templates import TemplateContext, expand_container
from skep.api.templates.limits import Budget
from skep.api.types.cluster_volumes import PublishState, qualify_driver
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.containers import Mount
from skep.api.types.nodes import NodeCSIInfo, NodeState, Topology
from skep.api.types.tasks import VolumeAttachment

_GROUP_PREFIX: Final = "group:"
_IN_USE: Final = "is in use"


def explain_unfit(state: View | Transaction, task: Task, node: Node) -> str:
    """Return why a task cannot use its volumes on a node; "" if it can."""
    choice = _choose_volumes(state, _expand_mounts(task, node), node)
    return choice if isinstance(choice, str) else ""


def reserve_volumes(tx: Transaction, task: Task) -> Task:
    """Reserve a task's volumes on its assigned node; return the task with its attachments."""
    node = tx.nodes.require(task.node_id)
    mounts = _expand_mounts(task, node)
    choice = _choose_volumes(tx, mounts, node)
    assert not isinstance(choice, str), choice
    attachments = []
    for mount, chosen in zip(mounts, choice, strict=True):
        volume, plugin = tx.volumes.require(chosen.id), _find_plugin(chosen, node)
        assert plugin is not None
        is_writer = not mount.ReadOnly
        tx.volumes.update(reserve(volume, node.id, plugin.NodeID, task.id, is_writer=is_writer))
        attachments.append(
            VolumeAttachment(ID=volume.id, Source=mount.Source or "", Target=mount.Target)
        )
    return replace(task, volumes=attachments)


def find_contested_volume(state: View | Transaction, old: Task, new: Task) -> str:
    """Return the name of a volume that `new` cannot use until `old` has released it, or ""."""
    node = state.nodes.get(old.node_id)
    for mount in _expand_mounts(replace(new, slot=old.slot), node) if node else ():
        volumes = _list_candidates(state, mount.Source or "")
        conflicts = [
            find_conflicting_publication(v, old.node_id, is_writer=not mount.ReadOnly)
            for v in volumes
        ]
        if all(conflict and conflict.tasks for conflict in conflicts):
            for volume, conflict in zip(volumes, conflicts, strict=True):
                if conflict and old.id in conflict.tasks:
                    return volume.name
    return ""


def describe_volume_use(state: View | Transaction, volume: Volume, publication: Publication) -> str:
    """Return a phrase such as "is in use on NODE" that says why a volume is occupied."""
    node = state.nodes.get(publication.node_id)
    name = publication.node_id if node is None else node.display_name
    if publication.state is not PublishState.PENDING_CONTROLLER_UNPUBLISH:
        if node is None:
            return (
                f"may be in use on the removed node {name}: once that machine is off, run "
                f"`docker volume update --availability drain {volume.name}`"
            )
        if node.status.State == NodeState.DOWN:
            return f"may be in use on {name}, which is down"
    if publication.tasks:
        return f"{_IN_USE} on {name}"
    return _append_cause(f"is being detached from {name}", publication.error)


def _choose_volumes(
    state: View | Transaction, mounts: list[Mount], node: Node
) -> list[Volume] | str:
    """Return a volume for each mount, or the reason why a mount has none."""
    chosen: list[Volume] = []
    named = {(mount.Source or "").lower() for mount in mounts}
    for mount in mounts:
        source, reason = mount.Source or "", ""
        is_group = source.startswith(_GROUP_PREFIX)
        for volume in _list_candidates(state, source):
            if is_group and (volume in chosen or volume.name.lower() in named):
                continue
            problem = _find_volume_problem(volume, mount) or _find_node_problem(
                state, volume, node, chosen
            )
            if not problem and (
                conflict := find_conflicting_publication(
                    volume, node.id, is_writer=not mount.ReadOnly
                )
            ):
                problem = describe_volume_use(state, volume, conflict)
            if not problem:
                chosen.append(volume)
                break
            # Prefer any other reason to "in use", which is normal and needs no action.
            if not reason or not problem.startswith(_IN_USE):
                reason = f"volume {volume.name} {problem}"
        else:
            if is_group:
                return _append_cause(f"{source} has no available volume", reason)
            return reason or f"volume {source} does not exist"
    return chosen


def _list_candidates(state: View | Transaction, source: str) -> list[Volume]:
    if source.startswith(_GROUP_PREFIX):
        return state.volumes.by(group=source.removeprefix(_GROUP_PREFIX))
    return state.volumes.by(name=source)


def _find_volume_problem(volume: Volume, mount: Mount) -> str:
    if volume.is_removed:
        return "is being removed"
    if volume.info is None:
        return _append_cause("is not created yet", volume.error)
    if volume.spec.Availability != "active":
        return f"has the availability {volume.spec.Availability}"
    if volume.mode.Sharing == "readonly" and not mount.ReadOnly:
        return "can only be mounted with the option readonly"
    return ""


def _find_node_problem(
    state: View | Transaction, volume: Volume, node: Node, chosen: Collection[Volume]
) -> str:
    plugin = _find_plugin(volume, node)
    if plugin is None:
        return f"needs the plugin {volume.driver.Name}"
    segments = (plugin.AccessibleTopology or Topology()).Segments.items()
    topologies = volume.info.AccessibleTopology if volume.info else []
    if topologies and not any(topology.Segments.items() <= segments for topology in topologies):
        return "is in another topology"
    if plugin.MaxVolumesPerNode > 0:
        volumes = (volume, *chosen, *state.volumes.by(node=node.id))
        if (
            len({v.id for v in volumes if _find_plugin(v, node) is plugin})
            > plugin.MaxVolumesPerNode
        ):
            return f"exceeds the plugin's limit of {plugin.MaxVolumesPerNode} per node"
    return ""


def _find_plugin(volume: Volume, node: Node) -> NodeCSIInfo | None:
    name = qualify_driver(volume.driver.Name)
    return next((info for info in node.description.CSIInfo if info.PluginName == name), None)


def _expand_mounts(task: Task, node: Node) -> list[Mount]:
    mounts = list_cluster_mounts(task.spec)
    if not has_placeholders(mounts):
        return mounts
    context = TemplateContext(
        service_id=task.service_id,
        service_name=task.service_name,
        service_labels=task.service_labels,
        node_id=node.id,
        node_hostname=node.description.Hostname,
        node_os=node.description.Platform.OS,
        node_architecture=node.description.Platform.Architecture,
        task_id=task.id,
        task_name=replace(task, node_id=node.id).name,
        task_slot=str(task.api_slot or node.id),
    )
    return expand_container(ContainerSpec(Mounts=mounts), context, Budget(is_stored=True)).Mounts


def _append_cause(text: str, cause: str) -> str:
    return f"{text}: {cause}" if cause else text
