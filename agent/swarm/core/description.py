"""Build a node's description for the managers from the engine's system information."""

from __future__ import annotations

from collections.abc import Iterable

from skep.api.data_root import DOCKER_PATHS_PLUGIN
from skep.api.labels import host_access
from skep.api.types.nodes import EngineDescription, NodeDescription, Platform, PluginDescription
from skep.api.types.resources import NANO_CPUS_PER_CPU, ResourceObject
from skep.api.types.system import SystemInfo
from skep.api.wire_version import build_version_plugins


def build_node_description(
    info: SystemInfo, version: str, privileges: Iterable[str] = (), *, docker_paths: bool = False
) -> NodeDescription:
    """Return the node description without `TLSInfo`, which comes from the certificate.

    `version` is Skep's version, so that `docker node ls` shows the progress of an upgrade.
    `privileges` lists the privileges that services may use on the node.
    If the configuration sets a label twice, the last value wins.
    """
    plugins = {
        "Volume": info.Plugins.Volume,
        "Network": info.Plugins.Network,
        "Authorization": info.Plugins.Authorization or [],
        "Log": info.Plugins.Log,
        host_access.PLUGIN_TYPE: list(set(privileges)),
    }
    descriptions = [PluginDescription(kind, name) for kind in plugins for name in plugins[kind]]
    descriptions += build_version_plugins()
    if docker_paths:
        descriptions.append(PluginDescription(*DOCKER_PATHS_PLUGIN))
    labels = (label.partition("=") for label in info.Labels)
    return NodeDescription(
        Hostname=info.Name,
        Platform=Platform(Architecture=info.Architecture, OS=info.OSType),
        Resources=ResourceObject(
            NanoCPUs=info.NCPU * NANO_CPUS_PER_CPU,
            MemoryBytes=info.MemTotal,
            GenericResources=info.GenericResources or [],
        ),
        Engine=EngineDescription(
            EngineVersion=version,
            Labels={name: value for name, _, value in labels},
            Plugins=sorted(descriptions, key=lambda plugin: (plugin.Type, plugin.Name)),
        ),
    )
