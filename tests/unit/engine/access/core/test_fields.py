"""Every field of the API's requests has a decision, and an unknown field is closed."""

import pytest
from msgspec import Struct

from engine.access.core import fields
from engine.runtime.core import capabilities
from skep.api.access.fields.networks import NETWORK_RULES
from skep.api.access.fields.process import list_capability_requirements
from skep.api.access.fields.rules import apply_rules
from skep.api.access.rights import Requirement
from skep.api.types.containers import (
    ContainerConfig,
    ContainerCreateRequest,
    ContainerUpdateRequest,
    HostConfig,
)
from skep.api.types.exec import ExecCreateRequest
from skep.api.types.networks import EndpointSettings, NetworkCreateRequest
from skep.api.types.volumes import VolumeCreateRequest


@pytest.mark.parametrize(
    ("spec_type", "rules"),
    [
        (ContainerConfig, fields.CONFIG_RULES),
        (ContainerCreateRequest, [*fields.CONFIG_RULES, "HostConfig", "NetworkingConfig"]),
        (HostConfig, fields.HOST_CONFIG_RULES),
        (ContainerUpdateRequest, fields.UPDATE_RULES),
        (EndpointSettings, fields.ENDPOINT_RULES),
        (ExecCreateRequest, fields.EXEC_RULES),
        (VolumeCreateRequest, fields.VOLUME_RULES),
        (NetworkCreateRequest, NETWORK_RULES),
    ],
)
def test_every_field_has_a_rule(spec_type, rules):
    assert set(rules) == set(spec_type.__struct_fields__)


def test_field_without_a_rule_is_for_administrators():
    class Spec(Struct):
        Set: bool = False
        Unset: bool = False
        Cleared: bool = True

    assert apply_rules(Spec(Set=True, Cleared=False), {}) == [
        Requirement("Set", None),
        Requirement("Cleared", None),
    ]


def test_only_the_default_capabilities_need_no_entitlement():
    harmless = {name for name in capabilities.ALL if not list_capability_requirements([name], "")}

    assert harmless == set(capabilities.DEFAULT)
