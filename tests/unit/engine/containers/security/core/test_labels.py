"""The SELinux labels of a new container."""

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from engine.containers.security.core.labels import (
    LEVEL_COUNT,
    ContainerLabels,
    PolicyContexts,
    choose_labels,
    find_free_level,
    parse_contexts,
)
from skep.api.errors import InvalidArgument
from skep.api.types.containers import HostConfig

DEFAULTS = PolicyContexts("u:r:p:s0", "u:o:f:s0", "u:o:x:s0")
JOINED = ContainerLabels("u:r:p:s0:c3,c4", "u:o:f:s0:c3,c4")
LEVEL = "s0:c1,c2"
MOUNT = f"u:o:f:{LEVEL}"


@given(st.integers(0, LEVEL_COUNT))
@example(LEVEL_COUNT - 1)
def test_level_has_two_ordered_categories_and_is_skipped_while_in_use(start):
    _, level = find_free_level(start, [""])
    low, high = map(int, level.removeprefix("s0:c").split(",c"))

    assert 0 <= low < high < 1024
    assert find_free_level(start, [f"u:o:f:{level}"]) == find_free_level(start + 1, [])


@pytest.mark.parametrize(
    ("host_config", "labels"),
    [
        (HostConfig(), (f"u:r:p:{LEVEL}", MOUNT)),
        (HostConfig(Privileged=True), ("", MOUNT)),
        (HostConfig(PidMode="host"), ("", MOUNT)),
        (HostConfig(IpcMode="host"), ("", MOUNT)),
        (HostConfig(SecurityOpt=["label:disable", "label=type:t"]), ("", MOUNT)),
        (HostConfig(SecurityOpt=["label=type:t"], PidMode="host"), (f"u:r:t:{LEVEL}", MOUNT)),
        (HostConfig(SecurityOpt=["label=level:s1", "label=filetype:g"]), ("u:r:p:s1", "u:o:g:s1")),
    ],
)
def test_options_change_the_labels(host_config, labels):
    assert choose_labels(host_config, DEFAULTS, LEVEL) == labels


@pytest.mark.parametrize("option", ["", "type", "type:", "colour:red", 'level:s0",ro', "type:a:b"])
def test_invalid_option_is_refused(option):
    with pytest.raises(InvalidArgument, match="bad label option"):
        choose_labels(HostConfig(SecurityOpt=[f"label={option}"]), DEFAULTS, LEVEL)


def test_joined_containers_must_have_one_label():
    assert choose_labels(HostConfig(), DEFAULTS, LEVEL, [JOINED, JOINED]) == JOINED
    with pytest.raises(InvalidArgument, match="different SELinux labels"):
        choose_labels(HostConfig(), DEFAULTS, LEVEL, [JOINED, ContainerLabels("", "")])


def test_policy_chooses_the_types():
    text = 'process = "u:r:p:s0"\nfile="u:o:f:s0"\nro_file = "u:o:x:s0"\n# file = "u:o:y:s0"'

    assert parse_contexts(text) == DEFAULTS
