"""applications.md says what the folders of tests/apps declare."""

import pytest
import yaml

from tests.apps.month import STEPS
from tests.apps.report import list_applications
from tests.manual.pages import PAGES, example

APPLICATIONS = list_applications()
each_application = pytest.mark.parametrize("application", APPLICATIONS, ids=lambda x: x.name)


def read_table(first_heading):
    """Return the rows of the page's table whose headings begin like this, headings first."""
    tables = PAGES["applications.md"].read_text().split("\n\n")
    lines = next(table for table in tables if table.startswith(first_heading)).splitlines()
    return [[cell.strip() for cell in line.split("|")[1:-1]] for line in lines[:1] + lines[2:]]


def test_page_names_each_application_with_its_versions():
    rows = read_table("| application | versions")[1:]

    assert [row[:3] for row in rows] == [
        [f"[{x.title}](../../tests/apps/{x.name}/compose.yaml)", ", ".join(x.versions), x.language]
        for x in APPLICATIONS
    ]


@each_application
def test_page_has_all_settings(application):
    parts = application.services | application.compose["volumes"]
    settings = {name: part["x-skep"] for name, part in parts.items() if "x-skep" in (part or {})}

    assert yaml.safe_load(example("applications.md", "settings"))[application.name] == settings


@each_application
def test_table_has_each_step_and_marks_the_known_faults(application):
    headings, *rows, _totals = read_table("| step | Gitea")
    cells = {row[0].replace(" ", "_"): row[headings.index(application.title)] for row in rows}

    steps = [step.__name__ for step in STEPS if step.applies(application)]
    assert [name for name, cell in cells.items() if cell] == steps
    assert {name for name, cell in cells.items() if "**" in cell} == set(application.faults)
