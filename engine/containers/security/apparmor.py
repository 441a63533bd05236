"""Load the default AppArmor profile, and resolve the profiles of containers."""

from __future__ import annotations

import asyncio
import os
import shutil
import subprocess
from collections.abc import Sequence
from pathlib import Path

import structlog

from engine.containers.security.core.apparmor_profile import (
    DEFAULT_PROFILE,
    PROFILE_TEXT,
    UNCONFINED,
    choose_profile,
    has_conflicting_grant,
    parse_loaded_profiles,
)
from engine.runtime.core.mount_record import MountRecord
from engine.runtime.core.oci_security import parse_security_options
from skep.api.errors import Internal
from skep.api.types.containers import HostConfig
from skep.process.clock import Clock

log = structlog.get_logger(__name__)

_PARSER_TIMEOUT_S = 60
_RETRY_INTERVAL_S = 60.0


class AppArmor:
    """The AppArmor module of the host's kernel."""

    def __init__(
        self,
        clock: Clock,
        profiles_file: Path = Path("/sys/kernel/security/apparmor/profiles"),
        parser: str = "apparmor_parser",
    ) -> None:
        self._clock = clock
        self._profiles_file = profiles_file
        self._parser = parser
        self._lock = asyncio.Lock()
        self._failure: str | None = None  # the last load's error; None if never attempted
        self._retry_at_s = 0.0

    async def resolve_profile(
        self,
        host_config: HostConfig,
        mounts: Sequence[MountRecord] = (),
        pid_owner_profile: str | None = None,
    ) -> str:
        """Return the profile to start a container with; "" if the default cannot be loaded.

        `pid_owner_profile` is the profile of the container whose PID namespace it joins. The
        default profile is not used if that profile differs, since it would block signals and
        ptrace to the owner's processes.

        Errors:  InvalidArgument, Internal: a requested profile is not available.
        """
        options = parse_security_options(host_config.SecurityOpt, no_new_privileges=False)
        owner_profile_differs = pid_owner_profile not in {None, DEFAULT_PROFILE}
        if not options.apparmor and (
            owner_profile_differs or has_conflicting_grant(host_config, mounts)
        ):
            return UNCONFINED
        loaded = await asyncio.to_thread(self._read_loaded_profiles)
        profile = choose_profile(options.apparmor, loaded, is_privileged=host_config.Privileged)
        if profile != DEFAULT_PROFILE or await self._load_default(loaded):
            return profile
        if options.apparmor:
            raise Internal(f"cannot load the AppArmor profile {profile}: {self._failure}")
        return ""

    async def list_warnings(self) -> list[str]:
        """Return a warning if containers do not get the default profile."""
        if await self.resolve_profile(HostConfig()):
            return []
        return [f"Containers run without an AppArmor profile: {self._failure}"]

    async def _load_default(self, loaded: frozenset[str] | None) -> bool:
        """Load the default profile if necessary, and return whether it is loaded.

        The first call replaces the profile, which may be outdated. Later calls only load it
        if it is missing: `aa-remove-unknown` unloads profiles that have no file.
        """
        is_loaded = DEFAULT_PROFILE in (loaded or ())
        async with self._lock:
            needs_load = self._failure is None or not is_loaded
            if needs_load and self._clock.now_s() >= self._retry_at_s:
                self._failure = await asyncio.to_thread(self._run_parser)
                if self._failure:
                    self._retry_at_s = self._clock.now_s() + _RETRY_INTERVAL_S
                    log.warning("apparmor.load_failed", reason=self._failure)
            return is_loaded or not self._failure

    def _read_loaded_profiles(self) -> frozenset[str] | None:
        try:
            return parse_loaded_profiles(self._profiles_file.read_text(errors="replace"))
        except OSError:
            return None

    def _run_parser(self) -> str:
        """Load the default profile; return an error message, or "" on success."""
        search_path = f"{os.environ.get('PATH', os.defpath)}:/usr/sbin:/sbin"
        parser = shutil.which(self._parser, path=search_path)
        if parser is None:
            return f"{self._parser} was not found: install the package apparmor"
        try:
            subprocess.run(
                [parser, "--replace", "--skip-cache"],
                input=PROFILE_TEXT.encode(),
                capture_output=True,
                timeout=_PARSER_TIMEOUT_S,
                check=True,
            )
        except subprocess.CalledProcessError as error:
            return f"{parser} failed: {' '.join(error.stderr.decode(errors='replace').split())}"
        except (OSError, subprocess.TimeoutExpired) as error:
            return str(error)
        return ""
