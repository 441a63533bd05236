"""database-failover.md with real PostgreSQL: from one server to three, back, and to three again."""

import re

import pytest

from tests.integration.failover.group import prepare_group
from tests.manual.conftest import needs_hosts
from tests.manual.pages import example
from tests.support.waiting import wait_until

pytestmark = [needs_hosts, pytest.mark.slow]


def add_row(group, slot, number):
    """Insert a row on a member or on the single server, and return all rows."""
    psql = f"skep exec shop_db.{slot} psql -XAtq -vON_ERROR_STOP=1 -U postgres"
    return group.run(f"{psql} -c 'insert into rows values ({number})' -c 'table rows'").split()


def list_changes(output):
    return set(re.findall(r"(?m)^    (\S+: .* -> .*)$", output))


def switch_over(group, slot):
    def list_roles():
        return group.run("skep exec shop_db.1 skep-member status").split()[1::2]

    wait_until(lambda: list_roles() == ["primary", "synced", "synced"], "the standbys", 120)
    candidate = f"SKEP_CANDIDATE_SLOT={slot} SKEP_CANDIDATE=shop_db-{slot}"
    group.run(f"skep exec shop_db.1 env {candidate} skep-member switchover")
    wait_until(lambda: list_roles()[slot - 1] == "primary", "the new primary", 120)


@pytest.mark.timeout(1200)
def test_rows_survive_each_change_between_one_server_and_three():
    with prepare_group() as group:
        file, text = group.laptop / "compose.yaml", example("database-failover.md", "compose.yaml")
        file.write_text(text.replace("failover: true", ""))
        group.run("docker secret create db_password db-password.txt && skep deploy")
        group.run("skep exec db psql -U postgres -c 'create table rows as select 1 as number'")

        file.write_text(text)
        plan = group.run(example("database-failover.md", "on"))
        assert "(2 tasks started, 1 task replaced)" in plan
        assert list_changes(plan) == {"x-skep.failover: false -> true"}
        assert "has no changes" in group.run("skep deploy")
        switch_over(group, 2)
        assert add_row(group, 2, 2) == ["1", "2"]

        plan = group.run(example("database-failover.md", "off"))
        image, switch = sorted(list_changes(plan))
        assert switch == "x-skep.failover: true -> false"
        assert re.fullmatch(r"image: \S+ -> postgres:17\S*", image)
        assert add_row(group, 1, 3) == ["1", "2", "3"]

        # The stale members lack the last row. This time, the image is the user's own build.
        (group.laptop / "Dockerfile").write_text("FROM postgres:17\nRUN echo own >/own\n")
        file.write_text(text.replace("image: postgres:17", "build: ."))
        group.run("skep deploy")
        assert "has no changes" in group.run("skep deploy")
        assert group.run("skep exec shop_db.3 cat /own") == "own\n"
        switch_over(group, 3)
        assert add_row(group, 3, 4) == ["1", "2", "3", "4"]

        group.run("skep rollback")
        assert add_row(group, 1, 5) == ["1", "2", "3", "4", "5"]
