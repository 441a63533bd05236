"""Export a swarm's services as a stack file, for `docker stack deploy` on another swarm.

The file is JSON, which is also YAML. Networks, volumes, configs and secrets state their names, so
that they get no prefix of the new stack, and services find the volumes that were copied.
"""

from __future__ import annotations

import base64
from collections.abc import Mapping, Sequence
from typing import Any

from agent.core.migration.side import Json
from agent.core.migration.stack_service import own_labels, service_entry, without_unset

_NAMESPACE = "com.docker.stack.namespace"


def stack_of(
    services: Sequence[Json],
    networks: Sequence[Json],
    configs: Sequence[Json],
    secrets: Mapping[str, bytes],
    folder: str,
) -> tuple[dict[str, Any], dict[str, bytes], list[str]]:
    """Return the file's content, the files that it expects in `folder`, and remarks."""
    specs = [each["Spec"] for each in services]
    stacks = {(spec.get("Labels") or {}).get(_NAMESPACE, "") for spec in specs}
    stack_name = stacks.pop() if len(stacks) == 1 else ""
    prefix = f"{stack_name}_" if stack_name else ""
    by_id = {each["Id"]: each["Name"] for each in networks}
    entries = {
        spec["Name"].removeprefix(prefix): service_entry(spec, _attachments(spec, by_id))
        for spec in specs
    }
    used = {name for each in entries.values() for name in each.get("networks", {})}
    stack: dict[str, Any] = {
        "version": "3.9",
        "services": entries,
        "networks": {each["Name"]: _network(each) for each in networks if each["Name"] in used},
        "volumes": _volumes(specs),
        "configs": {},
        "secrets": {},
    }
    files, remarks = {}, []
    for spec in (each["Spec"] for each in configs):
        file = f"config-{spec['Name']}"
        files[file] = base64.b64decode(spec.get("Data") or "")
        stack["configs"][spec["Name"]] = _config(spec, f"./{folder}/{file}")
    for name in sorted(
        {each["source"] for it in entries.values() for each in it.get("secrets", ())}
    ):
        if name in secrets:
            files[f"secret-{name}"] = secrets[name]
            stack["secrets"][name] = {"name": name, "file": f"./{folder}/secret-{name}"}
        else:
            stack["secrets"][name] = {"external": True}
            remarks.append(f"secret {name} cannot be read here: docker secret create {name} FILE")
    if secrets:
        remarks.append(f"{folder} holds secrets in plain text: delete it after the deployment")
    if stack_name:
        remarks.append(f"the services keep their names when the stack is called {stack_name}")
    return _escaped(without_unset(stack)), files, remarks


def attachments_of(spec: Json) -> Sequence[Json]:
    """Return a service's attachments to networks, from their present or their former place."""
    return spec["TaskTemplate"].get("Networks") or spec.get("Networks") or []


def _attachments(spec: Json, names: Mapping[str, str]) -> dict[str, Any]:
    """Return a service's networks by name."""
    return {
        names[each["Target"]]: without_unset({"aliases": each.get("Aliases")})
        for each in attachments_of(spec)
    }


def _network(network: Json) -> dict[str, Any]:
    if network["Driver"] != "overlay":
        return {"external": True}
    options = network.get("Options") or {}
    return without_unset(
        {
            "name": network["Name"],
            "driver": network["Driver"],
            "attachable": network.get("Attachable"),
            "internal": network.get("Internal"),
            "labels": own_labels(network.get("Labels")),
            "driver_opts": {key: value for key, value in options.items() if "vxlanid" not in key},
        }
    )


def _volumes(specs: Sequence[Json]) -> dict[str, Any]:
    found: dict[str, Any] = {}
    for spec in specs:
        for mount in (spec["TaskTemplate"].get("ContainerSpec") or {}).get("Mounts") or []:
            if mount.get("Type", "volume") == "volume" and (name := mount.get("Source")):
                driver = (mount.get("VolumeOptions") or {}).get("DriverConfig") or {}
                entry = {"driver": driver.get("Name"), "driver_opts": driver.get("Options")}
                found.setdefault(name, {"name": name}).update(without_unset(entry))
    return found


def _config(spec: Json, file: str) -> dict[str, Any]:
    return without_unset(
        {
            "name": spec["Name"],
            "file": file,
            "labels": own_labels(spec.get("Labels")),
            "template_driver": (spec.get("Templating") or {}).get("Name"),
        }
    )


def _escaped(value: Any) -> Any:
    """Escape `$` in all values, where the docker command would fill in variables."""
    if isinstance(value, dict):
        return {key: _escaped(each) for key, each in value.items()}
    if isinstance(value, list):
        return [_escaped(each) for each in value]
    return value.replace("$", "$$") if isinstance(value, str) else value
