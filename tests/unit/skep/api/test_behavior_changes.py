"""The table of changes between releases agrees with the manual and the changelog."""

from __future__ import annotations

import re
from pathlib import Path

from skep.api.behavior_changes import table, v0_3
from skep.api.behavior_changes.table import CHANGES
from skep.api.compatibility import NEWEST_LEVEL, CompatibilityLevel

ROOT = Path(__file__).parents[4]
INVISIBLE = ()
"""Scripts cannot notice the entry: it concerns speed, internals, or only accepts more."""

# Each entry under "Changed" of 0.3.0, by its first words.
CHANGED_IN_0_3 = {
    "Containers get a default AppArmor": (v0_3.SECURITY_PROFILES,),
    "The daemon and managers start faster": INVISIBLE,  # 0.4.0 no longer answers 503
    "Managers need less CPU time": (v0_3.MANAGER_TLS,),
    "More than ten nodes": (v0_3.FAILURE_DETECTION,),
    "From 128 nodes on": INVISIBLE,
    "A root CA with an RSA key": (v0_3.MANAGER_TLS,),
    "The daemon raises the limits": (v0_3.HOST_SETTINGS,),
    "A failed task, a changed node": INVISIBLE,
    "`docker service ls`, `skep status` and metrics": INVISIBLE,
    "Small API requests": INVISIBLE,
    "`docker cp` of large files": (v0_3.LARGE_UPLOADS,),
    "Layers are compressed": (v0_3.LAYER_DIGESTS,),
    "`tlscacert` is optional": (v0_3.DAEMON_SETTINGS, v0_3.STANDALONE_MANAGERS),
    "`skep secret rotate`": (v0_3.ROTATION_WAITS,),
    "`skep` prints errors": (v0_3.COMMAND_OUTPUT,),
    "`skep doctor` also fails": (v0_3.DOCTOR_EXPIRY,),
    "`docker node ls` marks": (v0_3.OLD_NODES,),
    "Without `-H`": (v0_3.DOCKER_CONTEXT, v0_3.COMMAND_OUTPUT),
    "A drain starts": (v0_3.DRAIN_ORDER,),
    "`docker service logs` prints": (v0_3.SERVICE_LOGS, v0_3.TASK_INSPECTION),
    "An operation that an older leader lacks": (v0_3.OLD_NODES, v0_3.STANDALONE_MANAGERS),
    "New dependencies": INVISIBLE,
    "Tasks of a service with Traefik's": (v0_3.TRAEFIK_DELAY,),
    "Connections to a rollout's side": (v0_3.ROLLOUT_CONNECTIONS,),
    "The package, the image": (v0_3.HOST_SETTINGS,),
    "`docker version`": (v0_3.SERVER_VERSION,),
    "A prune with several": (v0_3.PRUNE_EXCLUSIONS,),
    "A secret or config with mode 0": (v0_3.FILE_MODE_ZERO,),
    "Mistyped and misplaced": (v0_3.MISTYPED_LABELS,),
    "Nodes pull": (v0_3.MOVED_TAGS,),
    "Secrets, configs and networks cannot": (v0_3.REMOVAL_IN_USE, v0_3.ROLLOUT_ENDPOINTS),
    "`docker service inspect` shows a rollout": (v0_3.ROLLOUT_STATES,),
    "Settings that 0.1.0 accepted": INVISIBLE,
    "Services and tasks show": (v0_3.INGRESS_ADDRESSES,),
    "Binds of the data root": (v0_3.DATA_ROOT_BINDS, v0_3.OLD_API_VERSIONS),
    "Tar contexts": (v0_3.TAR_CONTEXTS,),
    "JSON bodies": (v0_3.INPUT_LIMITS,),
    "Python modules": INVISIBLE,
    "Cluster state has schema 3": INVISIBLE,
}


def test_every_changed_entry_of_the_third_release_is_accounted_for() -> None:
    release = (ROOT / "CHANGELOG.md").read_text().partition("\n## [0.3.0]")[2]
    section = release.partition("### Changed")[2].partition("###")[0]
    entries = re.findall(r"^- (?:\*\*)?(.*)", section, re.MULTILINE)

    assert len(entries) == len(CHANGED_IN_0_3)
    assert [entry for entry in entries if not entry.startswith(tuple(CHANGED_IN_0_3))] == []
    assert {change for changes in CHANGED_IN_0_3.values() for change in changes} <= set(CHANGES)


def test_manual_has_a_row_for_each_change_under_the_right_heading() -> None:
    page = (ROOT / "docs/reference/upgrade-notes.md").read_text()
    sections = dict(section.split("\n", 1) for section in page.split("\n## ")[1:])

    for change in CHANGES:
        if change.is_gated:
            switch = "a stack's defaults" if change.per_stack else "the level"
            heading = f"Changes that wait for {switch}"
        elif change.level is CompatibilityLevel.V0_3:
            heading = "Changes that apply at every level"
        else:
            heading = f"Corrections since {change.level.previous}"
        row = f"| {change.subject} | {change.before} | {change.after} |\n"
        assert row in sections[heading]
        assert page.count(row) == 1


def test_table_holds_every_row_of_every_release() -> None:
    source = "".join(path.read_text() for path in Path(table.__file__).parent.glob("v*.py"))
    rows = re.findall(r"(?:: Final = |^    )(?:BehaviorChange|_[a-z_0-9]+)\(", source, re.MULTILINE)

    assert len(CHANGES) == len(rows)


def test_only_kept_changes_are_withheld_and_only_below_their_level() -> None:
    assert v0_3.ROLLOUT_STATES.is_disabled_at(CompatibilityLevel.V0_2)
    assert not v0_3.SERVER_VERSION.is_disabled_at(CompatibilityLevel.V0_2)
    assert [change for change in CHANGES if change.is_disabled_at(NEWEST_LEVEL)] == []
