"""What an application's folder declares, beside its `image` and `compose.yaml`."""

import inspect
from abc import ABC, abstractmethod
from functools import cached_property
from pathlib import Path
from types import MappingProxyType

import yaml

from tests.integration.databases.official import TAGS

ADMIN_PASSWORD = "password-of-the-admin"


class Application(ABC):
    """In its compose file, `web` serves the user, `db` is the database, and $VERSION the tag."""

    title: str
    language: str
    versions: tuple[str, str]

    secrets: dict[str, str]
    """The first value of each secret. `{password}` stands for the database's password."""
    new_secret: tuple[str, str]
    """A secret of the application, and another value that works."""
    wrong_secret: tuple[str, str]
    """A secret of the application, and a value with which it cannot work."""

    reads_newer_schema = True
    """Whether the older version still works after the newer one's migration."""
    needs_worker = False
    """Whether writes fail while its only worker is being replaced."""
    first_deadline = ""
    """The first deploy's `--deadline`, if its migrations can outlast the default."""
    faults = MappingProxyType({})
    """Skep's known faults that the application meets, by the step's name."""

    listen = None
    """Optional: `listen(site)` holds one stream or long poll, and yields each new record's text."""

    @abstractmethod
    def set_up(self, site, project):
        """Do what the application's manual asks for after its first start, and log in."""

    @abstractmethod
    def write(self, site, text):
        """Write a record with this text, and return its key."""

    @abstractmethod
    def read(self, site, key):
        """Return a record's text."""

    @cached_property
    def folder(self):
        return Path(inspect.getfile(type(self))).parent

    @property
    def name(self):
        """The name of the folder, and of the stack."""
        return self.folder.name

    @cached_property
    def compose(self):
        return yaml.safe_load((self.folder / "compose.yaml").read_text())

    @property
    def services(self):
        return self.compose["services"]

    @property
    def volumes(self):
        """The stack's volumes. The compose file names the database's first."""
        return [f"{self.name}_{name}" for name in self.compose["volumes"]]

    @property
    def image(self):
        return self.services["web"]["image"].partition(":")[0]

    @property
    def database_images(self):
        return sorted({service["image"] for service in self.services.values()}.intersection(TAGS))

    @property
    def database(self):
        """The name of the image of `db`, such as `postgres`; "" if the application has SQLite."""
        return self.services.get("db", {}).get("image", "").partition(":")[0]

    @property
    def has_canary(self):
        return "rollout" in self.services["web"]["x-skep"]
