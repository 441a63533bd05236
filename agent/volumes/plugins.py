"""Call the Node service of this node's CSI plugins, and record each mount on disk.

A publication is a cluster volume that the managers have published (attached) to this node.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable
from contextlib import suppress
from pathlib import Path
from typing import Final, TypeVar

import msgspec
import structlog
from google.protobuf.message import Message

from engine.ports.plugins import Plugin, Plugins
from engine.volumes.plugins.file_system import access_files
from protos.csi import csi_pb2 as csi
from protos.csi.capability import to_capability
from skep.api.errors import Internal, SkepError
from skep.api.types.cluster_volumes import NODE_CAPABILITY, AssignedVolume, qualify_driver
from skep.api.types.nodes import NodeCSIInfo, Topology
from skep.process.atomic_files import replace_file
from skep.process.tasks import finish_in_thread
from skep.transport.csi_client import CsiClient, CsiError, CsiNotFound

log = structlog.get_logger(__name__)

T = TypeVar("T")

# The same paths as in Docker. Plugins declare `_PUBLISHED` as their propagated mount.
_STAGED: Final = "/data/staged"
_PUBLISHED: Final = "/data/published"
_STAGE_UNSTAGE_VOLUME: Final = 1
_CALL_TIMEOUT_S: Final = 120.0
_INFO_TIMEOUT_S: Final = 30.0
_DESCRIBE_TIMEOUT_S: Final = 0.5  # short, because it delays the node's registration


class CsiMountRecord(msgspec.Struct, frozen=True):
    """The stored data that is needed to undo a mount without the managers."""

    name: str
    plugin: str
    volume_id: str


class CsiNodePlugins:
    """Implements `NodePlugins`. `list_names` returns the enabled plugins with a node service."""

    def __init__(
        self, plugins: Plugins, list_names: Callable[[], Iterable[str]], directory: Path
    ) -> None:
        self._plugins = plugins
        self._list_names = list_names
        self._directory = directory
        self._infos: dict[str, NodeCSIInfo] = {}
        self._queries: dict[str, asyncio.Task[None]] = {}

    async def describe(self) -> list[NodeCSIInfo]:
        """Return this node's identity for each plugin. Slow plugins appear in a later call."""
        names = sorted(self._list_names())
        self._infos = {name: info for name, info in self._infos.items() if name in names}
        for name in {*names} - self._infos.keys() - self._queries.keys():
            self._queries[name] = asyncio.create_task(self._query_info(name))
        if self._queries:
            await asyncio.wait(self._queries.values(), timeout=_DESCRIBE_TIMEOUT_S)
        return [self._infos[name] for name in names if name in self._infos]

    async def restore(self) -> list[str]:
        """Return the publications that may be mounted, and keep their plugins enabled."""
        ids = await _run_disk_io(lambda: [path.stem for path in self._directory.glob("*.json")])
        for id_ in ids:
            with suppress(Internal):  # `unmount` reports a damaged record
                if record := await self._read_record(id_):
                    self._plugins.acquire(record.plugin, f"cluster volume {record.name}")
        return ids

    async def mount(self, volume: AssignedVolume) -> str:
        """Stage and publish a volume; return its path on the host."""
        plugin, client = await self._connect(qualify_driver(volume.Driver))
        has_staging = _STAGE_UNSTAGE_VOLUME in await client.list_capabilities()
        staged = f"{_STAGED}/{volume.ID}" if has_staging else ""
        target = f"{_PUBLISHED}/{volume.ID}"

        def write_record() -> None:
            self._directory.mkdir(mode=0o700, exist_ok=True)
            record = CsiMountRecord(volume.Name, plugin.name, volume.Info.VolumeID)
            replace_file(self._get_record_path(volume.ID), msgspec.json.encode(record))

        await _run_disk_io(write_record)
        if staged:
            await _run_plugin_io(
                plugin, lambda: plugin.host_path(staged).mkdir(parents=True, exist_ok=True)
            )
        self._plugins.acquire(plugin.name, f"cluster volume {volume.Name}")
        stage, publish = _build_mount_requests(volume, staged, target)
        if staged:
            await client.call("NodeStageVolume", stage, csi.Empty, _CALL_TIMEOUT_S)
        await client.call("NodePublishVolume", publish, csi.Empty, _CALL_TIMEOUT_S)
        return str(await _run_plugin_io(plugin, lambda: plugin.host_path(target)))

    async def unmount(self, publication_id: str) -> None:
        """Unpublish and unstage a volume, and then delete its record."""
        if (record := await self._read_record(publication_id)) is None:
            return
        plugin, client = await self._connect(record.plugin)
        id_ = record.volume_id
        staged, target = f"{_STAGED}/{publication_id}", f"{_PUBLISHED}/{publication_id}"
        requests: dict[str, Message] = {
            "NodeUnpublishVolume": csi.NodeUnpublishVolumeRequest(volume_id=id_, target_path=target)
        }
        if _STAGE_UNSTAGE_VOLUME in await client.list_capabilities():
            unstage = csi.NodeUnstageVolumeRequest(volume_id=id_, staging_target_path=staged)
            requests["NodeUnstageVolume"] = unstage
        for method, request in requests.items():
            with suppress(CsiNotFound):
                await client.call(method, request, csi.Empty, _CALL_TIMEOUT_S)

        def clean_up() -> None:
            if plugin.host_path(target).is_mount():
                raise CsiError(f"plugin {plugin.name}: NodeUnpublishVolume has left the mount")
            for path in (staged, target):
                with suppress(OSError):  # most plugins remove them
                    plugin.host_path(path).rmdir()

        await _run_plugin_io(plugin, clean_up)
        await _run_disk_io(self._get_record_path(publication_id).unlink)
        self._plugins.release(record.plugin, f"cluster volume {record.name}")

    async def _query_info(self, name: str) -> None:
        try:
            _, client = await self._connect(name)
            info = await client.call(
                "NodeGetInfo", csi.Empty(), csi.NodeGetInfoResponse, _INFO_TIMEOUT_S
            )
            self._infos[name] = _to_node_info(name, info)
        except SkepError as error:
            log.warning("volumes.plugin_not_described", plugin=name, error=error.message)
        finally:
            del self._queries[name]

    async def _connect(self, name: str) -> tuple[Plugin, CsiClient]:
        plugin = await self._plugins.get(name, NODE_CAPABILITY)
        return plugin, CsiClient(name, Path(plugin.socket_path), "Node")

    def _get_record_path(self, publication_id: str) -> Path:
        return self._directory / f"{publication_id}.json"

    async def _read_record(self, publication_id: str) -> CsiMountRecord | None:
        path = self._get_record_path(publication_id)
        data = await _run_disk_io(lambda: path.read_bytes() if path.exists() else None)
        try:
            return None if data is None else msgspec.json.decode(data, type=CsiMountRecord)
        except msgspec.MsgspecError as error:
            raise Internal(f"{path} is damaged: unmount the volume, and delete the file") from error


def _to_node_info(name: str, info: csi.NodeGetInfoResponse) -> NodeCSIInfo:
    if not info.node_id:  # ControllerUnpublishVolume treats an empty id as all nodes
        raise CsiError(f"plugin {name}: NodeGetInfo: the answer has no node id")
    segments = dict(info.accessible_topology.segments)
    return NodeCSIInfo(
        PluginName=name,
        NodeID=info.node_id,
        MaxVolumesPerNode=info.max_volumes_per_node,
        AccessibleTopology=Topology(segments) if segments else None,
    )


def _build_mount_requests(
    volume: AssignedVolume, staged: str, target: str
) -> tuple[csi.NodeStageVolumeRequest, csi.NodePublishVolumeRequest]:
    is_read_only = volume.AccessMode.Sharing == "readonly"
    stage = csi.NodeStageVolumeRequest()
    publish = csi.NodePublishVolumeRequest(target_path=target, readonly=is_read_only)
    for request in (stage, publish):
        request.volume_id = volume.Info.VolumeID
        request.staging_target_path = staged
        request.volume_capability.CopyFrom(to_capability(volume.AccessMode))
        request.publish_context.update(volume.PublishContext)
        request.volume_context.update(volume.Info.VolumeContext)
        request.secrets.update(volume.Secrets)
    return stage, publish


async def _run_plugin_io(plugin: Plugin, work: Callable[[], T]) -> T:
    try:
        return await access_files(plugin.name, work, _INFO_TIMEOUT_S)
    except OSError as error:
        raise Internal(f"plugin {plugin.name}: {error.filename}: {error.strerror}") from error


async def _run_disk_io(work: Callable[[], T]) -> T:
    try:
        return await finish_in_thread(work)
    except OSError as error:
        raise Internal(f"cannot use {error.filename or 'the disk'}: {error.strerror}") from error
