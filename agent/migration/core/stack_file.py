"""Export a swarm's services as a stack file, for `docker stack deploy` on another swarm.

The file is JSON, which is valid YAML. Networks, volumes, configs and secrets have an explicit
`name`, so that they are not prefixed with the stack's name and services find the copied volumes.
"""

from __future__ import annotations

import base64
import json
import re
from collections.abc import Mapping, Sequence
from typing import Any

from agent.migration.core.inventory import Json
from agent.migration.core.stack_service import build_service_entry, omit_unset, strip_stack_labels
from agent.migration.core.swarm import SavedSwarm, get_network_attachments

_NAMESPACE_LABEL = "com.docker.stack.namespace"
# Characters that JSON allows unescaped, but that YAML 1.1 rejects or treats as line breaks.
_YAML_UNSAFE = re.compile(r"[\x7f-\x9f\u2028\u2029\ufeff\ufffe\uffff]")


def build_stack(
    swarm: SavedSwarm, directory: str
) -> tuple[dict[str, Any], dict[str, bytes], list[str]]:
    """Return the stack definition, the files that it expects in `directory`, and notes."""
    specs, networks = [service["Spec"] for service in swarm.services], swarm.networks
    stack_names = {(spec.get("Labels") or {}).get(_NAMESPACE_LABEL, "") for spec in specs}
    stack_name = stack_names.pop() if len(stack_names) == 1 else ""
    prefix = f"{stack_name}_" if stack_name else ""
    network_names = {network["Id"]: network["Name"] for network in networks}
    entries = {
        spec["Name"].removeprefix(prefix): build_service_entry(
            spec, _build_service_networks(spec, network_names)
        )
        for spec in specs
    }
    used_networks = {name for entry in entries.values() for name in entry.get("networks", {})}
    stack: dict[str, Any] = {
        "version": "3.9",
        "services": entries,
        "networks": {
            network["Name"]: _build_network_entry(network)
            for network in networks
            if network["Name"] in used_networks
        },
        "volumes": _build_volume_entries(specs),
        "configs": {},
        "secrets": {},
    }
    files, notes = {}, []
    for spec in (config["Spec"] for config in swarm.configs):
        file = f"config-{spec['Name']}"
        files[file] = base64.b64decode(spec.get("Data") or "")
        stack["configs"][spec["Name"]] = _build_config_entry(spec, f"./{directory}/{file}")
    mounted_secrets = {
        secret["source"] for entry in entries.values() for secret in entry.get("secrets", ())
    }
    for spec in (secret["Spec"] for secret in swarm.secrets):
        name = spec["Name"]
        if name in swarm.secret_data:
            files[f"secret-{name}"] = base64.b64decode(swarm.secret_data[name])
            stack["secrets"][name] = _build_config_entry(spec, f"./{directory}/secret-{name}")
            continue
        if name in mounted_secrets:
            stack["secrets"][name] = {"external": True}
        notes.append(f"secret {name} cannot be read here: docker secret create {name} FILE")
    if swarm.secret_data:
        notes.append(f"{directory} holds secrets in plain text: delete it after the deployment")
    if stack_name:
        notes.append(f"the services keep their names when the stack is called {stack_name}")
    elif specs:
        notes.append("the services' names get the stack's name as a prefix")
    return _escape_variables(omit_unset(stack)), files, notes


def render_stack(stack: Json) -> str:
    """Serialize the stack as JSON that a YAML parser reads identically."""
    text = json.dumps(stack, indent=2, ensure_ascii=False)
    return _YAML_UNSAFE.sub(lambda match: f"\\u{ord(match[0]):04x}", text) + "\n"


def _build_service_networks(spec: Json, names: Mapping[str, str]) -> dict[str, Any]:
    """Return a service's networks by name."""
    return {
        names[attachment["Target"]]: omit_unset({"aliases": attachment.get("Aliases")})
        for attachment in get_network_attachments(spec)
    }


def _build_network_entry(network: Json) -> dict[str, Any]:
    if network["Driver"] != "overlay":
        return {"external": True}
    options = network.get("Options") or {}
    pools = (network.get("IPAM") or {}).get("Config") or ()
    subnets = [{"subnet": pool["Subnet"]} for pool in pools if pool.get("Subnet")]
    return omit_unset(
        {
            "name": network["Name"],
            "driver": network["Driver"],
            "ipam": omit_unset({"config": subnets}),
            "attachable": network.get("Attachable"),
            "internal": network.get("Internal"),
            "labels": strip_stack_labels(network.get("Labels")),
            "driver_opts": {key: value for key, value in options.items() if "vxlanid" not in key},
        }
    )


def _build_volume_entries(specs: Sequence[Json]) -> dict[str, Any]:
    volumes: dict[str, Any] = {}
    for spec in specs:
        for mount in (spec["TaskTemplate"].get("ContainerSpec") or {}).get("Mounts") or []:
            if mount.get("Type", "volume") == "volume" and (name := mount.get("Source")):
                driver = (mount.get("VolumeOptions") or {}).get("DriverConfig") or {}
                entry = {"driver": driver.get("Name"), "driver_opts": driver.get("Options")}
                volumes.setdefault(name, {"name": name}).update(omit_unset(entry))
    return volumes


def _build_config_entry(spec: Json, file: str) -> dict[str, Any]:
    return omit_unset(
        {
            "name": spec["Name"],
            "file": file,
            "labels": strip_stack_labels(spec.get("Labels")),
            "template_driver": (spec.get("Templating") or {}).get("Name"),
        }
    )


def _escape_variables(value: Any) -> Any:
    """Escape `$` in all values to prevent variable interpolation by `docker stack deploy`."""
    if isinstance(value, dict):
        return {key: _escape_variables(item) for key, item in value.items()}
    if isinstance(value, list):
        return [_escape_variables(item) for item in value]
    return value.replace("$", "$$") if isinstance(value, str) else value
