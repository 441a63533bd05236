"""The controller service of a CSI plugin on the leader's node."""

from __future__ import annotations

import asyncio
from collections.abc import Container
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from manager.state.objects.volume import CsiCall, CsiMethod, Volume
from manager.volumes.core.calls import CsiResult
from protos.csi import csi_pb2 as csi
from protos.csi.capability import to_capability
from skep.api.plugins.discovery import ManagedAddress, NoSuchPlugin, PluginDirectories, find_plugin
from skep.api.types.cluster_volumes import VolumeInfo, qualify_driver
from skep.api.types.nodes import Topology
from skep.transport.csi_client import CsiClient, CsiError, CsiNotFound, CsiOutcomeUnknown

_PUBLISH_UNPUBLISH_VOLUME: Final = 2
_PUBLISH_READONLY: Final = 8


async def find_controller(driver: str) -> CsiClient:
    """Return the client of an enabled plugin, without calling it. Errors: Unavailable."""
    try:
        address = await asyncio.to_thread(find_plugin, qualify_driver(driver), PluginDirectories())
    except NoSuchPlugin:
        address = None
    if not isinstance(address, ManagedAddress) or "csicontroller" not in address.capabilities:
        raise CsiError(
            f"the leader has no enabled plugin {driver[:200]} of the type "
            "docker.csicontroller/1.0: install it on every manager"
        )
    return CsiClient(driver, Path(address.Addr.removeprefix("unix://")), "Controller")


async def connect_controller(driver: str) -> CsiController:
    """Connect to a plugin's controller, and query its capabilities. Errors: Unavailable."""
    client = await find_controller(driver)
    return CsiController(client, await client.list_capabilities())


@dataclass(frozen=True, slots=True)
class CsiController:
    """Implements `ControllerPlugin`."""

    client: CsiClient
    capabilities: Container[int]

    async def call(
        self, call: CsiCall, volume: Volume, secrets: dict[str, str], timeout_s: float
    ) -> CsiResult:
        """Call the plugin. Failures are returned in the result, not raised."""
        if call.node_id and _PUBLISH_UNPUBLISH_VOLUME not in self.capabilities:
            return CsiResult()  # the plugin has no attach step, as with a file share
        try:
            return await self._call(call, volume, secrets, timeout_s)
        except CsiError as error:
            if isinstance(error, CsiNotFound) and call.method is CsiMethod.DELETE:
                return CsiResult()
            return CsiResult(error=error.message, is_final=not isinstance(error, CsiOutcomeUnknown))

    async def _call(
        self, call: CsiCall, volume: Volume, secrets: dict[str, str], timeout_s: float
    ) -> CsiResult:
        info, send, method = volume.info or VolumeInfo(), self.client.call, call.method
        match method:
            case CsiMethod.CREATE:
                create = _build_create_request(volume, secrets)
                created = await send(method, create, csi.CreateVolumeResponse, timeout_s)
                return CsiResult(info=self._to_info(created.volume))
            case CsiMethod.PUBLISH:
                publish = csi.ControllerPublishVolumeRequest(
                    volume_id=info.VolumeID,
                    node_id=volume.publications[call.node_id].plugin_node_id,
                    volume_capability=to_capability(volume.mode),
                    readonly=volume.mode.Sharing == "readonly"
                    and _PUBLISH_READONLY in self.capabilities,
                    secrets=secrets,
                    volume_context=info.VolumeContext,
                )
                reply = await send(method, publish, csi.ControllerPublishVolumeResponse, timeout_s)
                return CsiResult(context=dict(reply.publish_context))
            case CsiMethod.UNPUBLISH:
                unpublish = csi.ControllerUnpublishVolumeRequest(
                    volume_id=info.VolumeID,
                    node_id=volume.publications[call.node_id].plugin_node_id,
                    secrets=secrets,
                )
                await send(method, unpublish, csi.Empty, timeout_s)
            case CsiMethod.DELETE:
                delete = csi.DeleteVolumeRequest(volume_id=info.VolumeID, secrets=secrets)
                await send(method, delete, csi.Empty, timeout_s)
        return CsiResult()

    def _to_info(self, volume: csi.CreateVolumeResponse.Volume) -> VolumeInfo:
        if not volume.volume_id:
            raise CsiError(
                f"plugin {self.client.plugin}: CreateVolume: the answer has no volume id"
            )
        return VolumeInfo(
            CapacityBytes=volume.capacity_bytes,
            VolumeContext=dict(volume.volume_context),
            VolumeID=volume.volume_id,
            AccessibleTopology=[Topology(dict(t.segments)) for t in volume.accessible_topology],
        )


def _build_create_request(volume: Volume, secrets: dict[str, str]) -> csi.CreateVolumeRequest:
    """Build the request, omitting the CLI's empty capacity and topology, which CSI forbids."""
    request = csi.CreateVolumeRequest(
        name=volume.name,
        volume_capabilities=[to_capability(volume.mode)],
        parameters=volume.driver.Options,
        secrets=secrets,
    )
    if (capacity := volume.spec.CapacityRange) and (capacity.RequiredBytes or capacity.LimitBytes):
        request.capacity_range.required_bytes = capacity.RequiredBytes
        request.capacity_range.limit_bytes = capacity.LimitBytes
    if requirements := volume.spec.AccessibilityRequirements:
        for topology in requirements.Requisite:
            request.accessibility_requirements.requisite.add(segments=topology.Segments)
        for topology in requirements.Preferred:
            request.accessibility_requirements.preferred.add(segments=topology.Segments)
    return request
