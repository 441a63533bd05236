"""Plain restic opens Skep's repositories with the password as written, and the reverse."""

import os
import subprocess

import pytest

pytestmark = pytest.mark.usefixtures("restic_version")

WRITTEN = "pä$$w'o\\rd #7 "
INTERPRETED = "pä$w'o\\rd"


def run_restic(node, password, *arguments):
    variables = {"PATH": os.environ["PATH"], "RESTIC_PASSWORD": password}
    command = ["restic", "--no-cache", "-r", node.folder, *arguments]
    return subprocess.check_output(command, env=variables, text=True)


@pytest.mark.parametrize(
    ("text", "readings"), [(WRITTEN, [WRITTEN, INTERPRETED]), (r'"a\nb"', [r"a\nb", "a\nb"])]
)
async def test_new_repository_opens_with_each_reading_of_its_password(node, text, readings):
    await node.create_repository(f"RESTIC_REPOSITORY={node.folder}\nRESTIC_PASSWORD={text}\n")

    for password in readings:
        assert node.access.ID in run_restic(node, password, "cat", "config")


@pytest.mark.parametrize("password", [WRITTEN, INTERPRETED], ids=["restic", "0.4.0"])
async def test_existing_repository_opens_and_another_password_gets_a_warning(node, password):
    run_restic(node, password, "init")
    await node.create_repository(f"RESTIC_REPOSITORY={node.folder}\nRESTIC_PASSWORD={WRITTEN}\n")

    snapshot = await node.back_up()

    assert len(snapshot.Warnings) == (password != WRITTEN)
