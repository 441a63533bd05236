"""OOM kills in scopes that no longer exist."""

import pytest

from engine.runtime.adapters.cgroup import was_oom_killed_in_scope

LOG = """\
6,1,1,-;oom-kill:constraint=CONSTRAINT_MEMCG,task_memcg=/a.slice/skep-c1.scope,task=dd,pid=10,uid=0
6,2,2,-;oom-kill:constraint=CONSTRAINT_MEMCG,task_memcg=/a.slice/skep-c2.scope/container,task=dd
6,3,3,-;oom-kill:constraint=CONSTRAINT_MEMCG,task_memcg=/b.slice/other.service,task=dd
3,4,4,-;Memory cgroup out of memory: Killed process 40 (dd) total-vm:67788kB
"""


@pytest.mark.parametrize(
    ("name", "pid", "kills_at_start", "is_killed"),
    [
        ("c1", 4, 0, True),
        ("c1", 4, 1, False),
        ("c2", 4, 1, True),
        ("c2", 4, 2, False),
        ("c3", 40, 1, True),
    ],
)
def test_only_kills_during_the_run_count(tmp_path, name, pid, kills_at_start, is_killed):
    (tmp_path / "a.slice").mkdir()
    (tmp_path / "a.slice/memory.events").write_text("oom 5\noom_kill 2\n")
    (tmp_path / "kmsg").write_text(LOG)
    cgroup = f"{tmp_path}/a.slice/skep-{name}.scope"

    assert was_oom_killed_in_scope(cgroup, pid, kills_at_start, f"{tmp_path}/kmsg") == is_killed
