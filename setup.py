"""Record the commit in a wheel that is built from a clone. pyproject.toml has all the rest."""

import runpy
from pathlib import Path

from setuptools import setup
from setuptools.command.build_py import build_py

_ROOT = Path(__file__).parent


class BuildWithRevision(build_py):
    """Adds skep/process/revision, which `skep --version` prints."""

    def run(self) -> None:
        """Copy the modules, and write the file. An editable installation reads .git instead."""
        super().run()
        if not self.editable_mode:
            version = runpy.run_path(str(_ROOT / "skep/process/version.py"))
            revision = version["describe_checkout"](_ROOT)
            Path(self.build_lib, "skep/process/revision").write_text(revision)


setup(cmdclass={"build_py": BuildWithRevision})
