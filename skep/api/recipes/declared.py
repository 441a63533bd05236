"""Fit a recipe to the service that declares its database."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from functools import cached_property
from shlex import join, quote
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from skep.api.databases import is_database, is_within
from skep.api.effective_config import EffectiveConfig, compute_effective_config
from skep.api.labels.backups import get_mount_backup_labels
from skep.api.labels.replication import has_role_probe
from skep.api.labels.secret_variables import (
    find_env_files,
    find_source,
    find_sources,
    list_sources,
    parse_variables,
)
from skep.api.labels.table.backups import BACKUP_LOAD, BACKUP_STOP
from skep.api.labels.table.databases import DATABASE, DATABASE_PATH
from skep.api.mount_targets import clean_target
from skep.api.recipes import inventory
from skep.api.recipes.recipe import RECIPES, WARNING_PREFIX, Recipe
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.containers import Mount
from skep.api.types.distribution.image_settings import ImageSettings
from skep.api.types.tasks import TaskSpec

IMAGE_OPTIONS_LABEL: Final = "internal.skep.image-options"
"""Marks the load of a service without a command. Its node adds the image's `list_load_options`."""

_OFFICIAL_ENTRYPOINT: Final = "docker-entrypoint.sh"
_OPTION: Final = re.compile(r"(?:--|-c)?\s*(\w[\w.-]*)=(.*)")
_VALUE_FUNCTION: Final = r"""value() {
    eval "set -- \"\$$1\" \"\$$1_FILE\""
    if [ -n "$2" ]; then cat "$2"; else printf %s "$1"; fi
}"""
_DUMP_FUNCTIONS: Final = f"""refuse() {{ echo "$1: back up with {BACKUP_STOP}=true" >&2; exit 1; }}
require() {{ for name; do command -v $name >/dev/null || refuse "the image lacks $name"; done; }}
find_file() {{ find "$@" -prune -o -type f -print | head -n 1; }}"""
# The volume may be the home folder of the server's user.
_DISPENSABLE_FILES: Final = ("lost+found", ".*history", ".lesshst", ".cache")


class DeclaredDatabase(Struct, frozen=True, dict=True):
    """A recipe, and the template, labels and image of a service or task that selects it.

    Without its image's settings, the database counts as the official image. The rules on passwords
    never read them, since a manager and a node must agree on these rules before any task has run.

    has_older_loader:  a manager may have a `load` from before the inventories.
    """

    recipe: Recipe
    template: TaskSpec
    labels: Mapping[str, str]
    image: ImageSettings | None = None
    has_older_loader: bool = False

    @cached_property
    def config(self) -> EffectiveConfig:
        """The configuration with which the server runs."""
        return compute_effective_config(self._container, self.labels, self.image)

    @property
    def path(self) -> str:
        """The server's folder, or SQLite's file; "" if it is unknown."""
        return DATABASE_PATH.read(self.labels) or self.configured_path or self.recipe.path

    @property
    def configured_path(self) -> str:
        """The folder that the server's options or variables name; "" if they name none."""
        option = self._find_option(self.recipe.path_options)
        path = option or self._variables.get(self.recipe.path_variable, "")
        return clean_target(path) if path.startswith("/") else ""

    @property
    def is_outside_volumes(self) -> bool:
        """Whether `path` is neither on a mount nor in a volume of the image."""
        assumed = () if self.config.is_complete else filter(None, [self.recipe.path])
        return not any(is_within(self.path, path) for path in (*self.config.volumes, *assumed))

    @property
    def passwords(self) -> tuple[str, ...]:
        """The variables whose values each task tests with a login."""
        return () if self.find_login_obstacle() else self.recipe.passwords

    @property
    def sets_passwords(self) -> bool:
        """Whether each task also sets these values in the server."""
        can_start = self._has_plain_spec or not self.recipe.start
        return self.recipe.changed_by == "recipe" and can_start

    def find_login_obstacle(self) -> str:
        """Return the option with which a login may not reach the server; "" if there is none."""
        words = self._own_words if self.recipe.no_login_for else []
        return next(
            (m[0] for word in words if (m := re.search(self.recipe.no_login_for, word))), ""
        )

    def may_hide_password(self, variables: Collection[str]) -> bool:
        """Return whether the service's own script may supply a password that the server stores."""
        names = {name + suffix for name in self.recipe.passwords for suffix in ("", "_FILE")}
        if not names or self.recipe.changed_by == "restart" or self._has_plain_spec:
            return False
        lacks_variable = names.isdisjoint(variables) and not has_role_probe(self.labels)
        return lacks_variable or not names.isdisjoint(self._own_words)

    def list_password_source_ids(self) -> set[str]:
        """Return the secrets and configs that may supply the `passwords`."""
        if not self.passwords:
            return set()
        by_name = find_sources(self.template, self.labels)
        paths = (self._variables.get(f"{name}_FILE") for name in self.passwords)
        sources = (
            *find_env_files(self.template, self.labels),
            *map(by_name.get, self.passwords),
            *(find_source(self.template, path) for path in paths if path),
        )
        return {source.id for source in sources if source}

    def list_mounts(self) -> list[Mount]:
        """Return the mounts with the database's files; all candidates if no mount has its path."""
        log = self._variables.get(self.recipe.log_variable, "")
        if first := self._find_mount(self.path):
            second = self._find_mount(log)
            return [first, second] if second and second is not first else [first]
        written = (mount for mount in self._container.Mounts if not mount.ReadOnly)
        return [mount for mount in written if is_database("", mount.Target, self.labels)]

    def explain_no_dump(self) -> str:
        """Return why a backup must stop the service and copy its files; "" if the dump works."""
        if not self.path:
            return f"the label {DATABASE_PATH} does not name its file"
        if not (mount := self._find_mount(self.path)):
            return f"it mounts no volume at {self.path}"
        if any(m.VolumeOptions and m.VolumeOptions.Subpath for m in self.list_mounts()):
            return "it mounts only a subpath of its volume"
        if not self.recipe.servers:
            return "it has mounts inside its volume" if self._list_nested(mount) else ""
        return self.explain_unusual_server()

    def explain_unusual_server(self) -> str:
        """Return the setting with which the recipe cannot run the server; "" if there is none."""
        is_plain = self._has_plain_spec and _starts_server(self.recipe, self.config)
        if not is_plain and not has_role_probe(self.labels):
            return "its command or entrypoint is more than the server with options"
        if setting := self._find_setting(self.recipe.stops_for):
            return f"it has {setting}"
        login, setting = self.recipe.login_variable, self._find_setting(self.recipe.needs_login)
        has_login = self._variables.keys() & {login, f"{login}_FILE"}
        # Users put a password into a mounted file, but rarely into a file of the image.
        is_image_file = setting.endswith(".conf") and not self._container.Args
        is_locked = setting and not (has_login or is_image_file)
        return f"it has {setting} without {login}" if is_locked else ""

    def build_script(self, *parts: str) -> str:
        """Return a shell script that runs parts of the recipe."""
        port = self._find_option(self.recipe.port_options)
        settings = f"data={quote(self.path)} port={port if port.isdecimal() else self.recipe.port}"
        if not self.recipe.servers and (mount := self._find_mount(self.path)):
            settings += f" volume={quote(clean_target(mount.Target))}"
        return "\n".join(["set -e", settings, _VALUE_FUNCTION, self.recipe.setup, *parts])

    def build_dump(self) -> str:
        """Return the dump command. A server's first looks for files that its dump would lack."""
        labels = [self.labels, *map(get_mount_backup_labels, self.list_mounts())]
        is_plain = self.has_older_loader or any(map(BACKUP_LOAD.is_set, labels))
        return self._build_dump((is_plain and self.recipe.plain_dump) or self.recipe.dump)

    def build_copy_dump(self) -> str:
        """Return the dump command of a data copy."""
        return self._build_dump(self.recipe.copy_dump)

    def build_upgrade_dump(self) -> str:
        """Return the dump command of a major upgrade, whose server may still be starting."""
        return self._build_dump(self.recipe.await_server + self.recipe.dump)

    def build_private_server(self) -> str:
        """Return the command that runs the server without a port. Its arguments are a load's."""
        return self.build_script(self._keep_options(), self.recipe.private_server)

    def _build_dump(self, script: str) -> str:
        checks = self._list_dump_checks() if self.recipe.servers else []
        shared = _build_shared_part(self.recipe)
        return self.build_script(shared, _DUMP_FUNCTIONS, inventory.DUMP_FUNCTIONS, *checks, script)

    def build_load(self) -> str:
        """Return the load command, whose arguments are those of the service or of its image."""
        return self._build_load(self.recipe.load)

    def build_copy_load(self) -> str:
        """Return the load command of a data copy."""
        return self._build_load(self.recipe.copy_load)

    def _build_load(self, script: str) -> str:
        # A trial's proof holds for one text, so the text must not change when a task reports.
        return replace(self, image=None).build_script(
            self._keep_options(),
            _build_shared_part(self.recipe),
            inventory.BEFORE_LOAD,
            script,
            inventory.AFTER_LOAD,
        )

    def _keep_options(self) -> str:
        """Return the line that leaves only the server's options in a script's arguments."""
        arguments = self._container.Args
        if not _are_server_arguments(self.recipe, arguments):
            return "set --"
        return "" if {*arguments[:1]}.isdisjoint(self.recipe.servers) else "shift"

    def build_flush(self) -> str:
        """Return the command before a move's copy; "" if it may not reach the database."""
        return "" if self.explain_no_dump() else self.build_script(self.recipe.flush)

    def build_query(self) -> str:
        """Return the query of a trial restore; "" if it may not reach the database."""
        return "" if self.explain_no_dump() else self.build_script(self.recipe.query)

    def build_settings_check(self) -> str:
        """Return the check of the server's settings; "" if none is declared, or within reach."""
        matches = filter(None, map(_OPTION.fullmatch, self._container.Args))
        options = [f"{match[1].lower().replace('-', '_')}={match[2]}" for match in matches]
        is_needed = self.recipe.check_settings and (options or has_role_probe(self.labels))
        if not is_needed or self.explain_no_dump():
            return ""
        return self.build_script("options=" + quote("\n".join(options)), self.recipe.check_settings)

    def _list_dump_checks(self) -> list[str]:
        mounts, log = self.list_mounts(), self._variables.get(self.recipe.log_variable)
        targets = [clean_target(mount.Target) for mount in mounts]
        others = [p for mount in mounts for p in self._list_nested(mount) if p not in targets]
        others += [clean_target(log)] if log else []
        skipped = _join_tests("-name", _DISPENSABLE_FILES) + _join_tests("-path", others)
        own = _join_tests("-name", self.recipe.own_files)
        inside = "|".join(f"{quote(target)}/*" for target in targets)
        warn = f'echo "{WARNING_PREFIX}the dump lacks the volume\'s other files, such as $file" >&2'
        refuse = 'refuse "a dump would lack the volume\'s other files, such as $file"'
        return [
            f"require {_OFFICIAL_ENTRYPOINT} find",
            f'case $data/ in {inside}) ;; *) refuse "$data is outside the volume" ;; esac',
            f'file=$(find_file {join(targets)} \\( -path "$data" {skipped}\\))',
            # A replication group cannot stop, and its members set old data aside.
            f'[ -z "$file" ] || {warn if has_role_probe(self.labels) else refuse}',
            # An unknown file in the server's own folder may belong to an extension.
            f'file=$(find_file "$data" -mindepth 1 \\( -type l {skipped}{own}\\))',
            f'[ -z "$file" ] || {warn}',
        ]

    @property
    def _container(self) -> ContainerSpec:
        return self.template.ContainerSpec or ContainerSpec()

    @property
    def _variables(self) -> dict[str, str]:
        """The variables that are not empty. One from a secret has its target as the value."""
        return {**self.config.variables, **parse_variables(self.labels)}

    @property
    def _has_plain_spec(self) -> bool:
        container = self._container
        return not container.Command and _are_server_arguments(self.recipe, container.Args)

    @property
    def _own_words(self) -> list[str]:
        return _split_words([*self._container.Command, *self._container.Args])

    def _find_option(self, names: Sequence[str]) -> str:
        words = _split_words(self.config.arguments)
        for name in names:
            with suppress(ValueError, IndexError):
                return words[words.index(name) + 1]
        return ""

    def _find_setting(self, pattern: str) -> str:
        settings = [*self.config.command, *self._variables] if pattern else []
        return next((match[0] for text in settings if (match := re.search(pattern, text))), "")

    def _find_mount(self, path: str) -> Mount | None:
        mounts = (mount for mount in self._container.Mounts if is_within(path, mount.Target))
        return max(mounts, key=lambda mount: len(clean_target(mount.Target)), default=None)

    def _list_nested(self, mount: Mount) -> list[str]:
        paths = [clean_target(m.Target) for m in self._container.Mounts if m is not mount]
        paths += [source.path for source in list_sources(self.template)]
        return [path for path in paths if is_within(path, mount.Target)]


def find_database(
    template: TaskSpec, labels: Mapping[str, str], image: ImageSettings | None = None
) -> DeclaredDatabase | None:
    """Return the database that a service's labels declare."""
    recipe = RECIPES.get(DATABASE.read(labels))
    return None if recipe is None else DeclaredDatabase(recipe, template, labels, image)


def list_load_options(recipe: Recipe, image: ImageSettings) -> list[str]:
    """Return the options of an image's server, without the port: a load uses the default."""
    config = compute_effective_config(ContainerSpec(), {}, image)
    if not _starts_server(recipe, config):  # another entrypoint may create the files that they name
        return []
    options = [*config.command]
    if options and options[0] in recipe.servers:
        del options[0]
    return [
        option
        for previous, option in zip(["", *options], options, strict=False)
        if {previous, option.partition("=")[0]}.isdisjoint(recipe.port_options)
    ]


def _build_shared_part(recipe: Recipe) -> str:
    """Return the definitions that a recipe's dumps and loads have in common."""
    function = f"list_inventory() {{\n{recipe.inventory or ':'}\n}}"
    return "\n".join([f"comment={quote(recipe.comment)}", recipe.backup_setup, function])


def _starts_server(recipe: Recipe, config: EffectiveConfig) -> bool:
    """Return whether a container runs only the official entrypoint and the server with options."""
    is_official = [*map(posixpath.basename, config.entrypoint)] in ([], [_OFFICIAL_ENTRYPOINT])
    return is_official and _are_server_arguments(recipe, config.command)


def _are_server_arguments(recipe: Recipe, command: Sequence[str]) -> bool:
    first = next(iter(command), "-")
    return first in recipe.servers or first.startswith("-") or first.endswith(".conf")


def _split_words(arguments: Iterable[str]) -> list[str]:
    return re.split(r"[\s=]+", " ".join(arguments))


def _join_tests(test: str, patterns: Iterable[str]) -> str:
    return "".join(f"-o {test} {quote(pattern)} " for pattern in patterns)
