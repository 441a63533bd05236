"""Host information, read from the machine that runs the tests."""

from __future__ import annotations

import os
import stat
import sys
from pathlib import Path

from engine.runtime.adapters.host import LinuxHost
from engine.settings import LiveSettings, RuntimeBinary, Settings


def new_host(data_root: Path, **runtimes: RuntimeBinary) -> LinuxHost:
    """Return a host with this data root and these runtimes."""
    configured = runtimes or {"runc": RuntimeBinary("runc")}
    return LinuxHost(
        LiveSettings(
            Settings(
                data_root=data_root, runtimes=configured, default_runtime=next(iter(configured))
            )
        )
    )


async def test_info_matches_the_kernel(tmp_path: Path) -> None:
    machine = await new_host(tmp_path).info()

    assert (os.uname().release, os.uname().machine) == (machine.kernel, machine.architecture)
    assert machine.cpus == len(os.sched_getaffinity(0))
    assert machine.memory_bytes > 1 << 28
    assert machine.cgroup_version in {1, 2}
    assert machine.backing_filesystem != "<unknown>"
    assert machine.operating_system


async def test_engine_id_is_generated_once_and_persisted(tmp_path: Path) -> None:
    first = (await new_host(tmp_path).info()).engine_id
    second = (await new_host(tmp_path).info()).engine_id

    assert first == second
    assert len(first) == 36
    assert stat.S_IMODE(os.lstat(tmp_path / "engine-id").st_mode) == 0o600


async def test_other_data_root_has_another_engine_id(tmp_path: Path) -> None:
    first = await new_host(tmp_path / "a").info()
    second = await new_host(tmp_path / "b").info()

    assert first.engine_id != second.engine_id


async def test_missing_runtime_has_no_version(tmp_path: Path) -> None:
    machine = await new_host(tmp_path, none=RuntimeBinary("/nonexistent/runc")).info()

    assert (machine.runtime.version, machine.runtime.commit) == ("", "")


async def test_binary_with_unknown_output_has_no_version(tmp_path: Path) -> None:
    machine = await new_host(tmp_path, python=RuntimeBinary(sys.executable)).info()

    assert machine.runtime.version == ""


async def test_runtime_features_are_compact_json_or_empty(tmp_path: Path) -> None:
    info = new_host(tmp_path)
    features = await info.runtime_features(("sh", "-c", 'echo "{ \\"$0\\": 1 }"'))

    assert features == '{"features":1}'
    assert await info.runtime_features(("echo", "unknown command")) == ""
    assert await info.runtime_features(("/nonexistent/runc",)) == ""
