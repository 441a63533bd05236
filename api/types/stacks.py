"""Stacks: services, networks, secrets and configs that are deployed as one."""

from __future__ import annotations

from msgspec import Struct, field

from api.types.configs import ConfigSpec
from api.types.networks import NetworkCreateRequest
from api.types.secrets import SecretSpec
from api.types.services import ServiceSpec

NAMESPACE_LABEL = "com.docker.stack.namespace"
"""The label with which Docker marks the objects of a stack."""

IMAGE_LABEL = "com.docker.stack.image"
"""The label of a service with its image as the stack file names it, without a resolved digest."""


class StackSpec(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """All objects of a stack, as `docker stack deploy` would send them one by one.

    Objects have their full names (`shop_web`) and Docker's stack labels. Services refer to
    networks, secrets and configs by name alone, and the manager fills in the ids. The external
    objects must exist already, and the stack never changes or removes them.
    """

    Name: str
    Services: list[ServiceSpec] = field(default_factory=list)
    Networks: list[NetworkCreateRequest] = field(default_factory=list)
    Secrets: list[SecretSpec] = field(default_factory=list)
    Configs: list[ConfigSpec] = field(default_factory=list)
    ExternalNetworks: list[str] = field(default_factory=list)
    ExternalSecrets: list[str] = field(default_factory=list)
    ExternalConfigs: list[str] = field(default_factory=list)
