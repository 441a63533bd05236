"""Run the jobs of examples/ci on a host of a test cluster, without access to its socket."""

from __future__ import annotations

import shlex
import tempfile
from dataclasses import dataclass
from pathlib import Path

from tests.integration.cluster.host import Host
from tests.manual import shell
from tests.manual.comment_api import CommentApi
from tests.manual.workflows import Event, Job, list_jobs
from tests.oidc.servers import JobIssuer, format_exports
from tests.support.client_wheel import build_wheel, create_empty_environment, hash_file


@dataclass
class CiRunner:
    """Each job gets a new folder in `work_dir`, which also keeps its variables and its log."""

    site: str
    host: Host
    issuer: JobIssuer
    api: CommentApi
    origin: Path
    work_dir: Path

    def run(self, event: Event, exit_code: int = 0, last_command: str = "") -> str:
        """Run an event's job, and return its log. `last_command` replaces the workflow's own."""
        [job] = list_jobs(self.site, event)
        folder = Path(tempfile.mkdtemp(prefix=job.name, dir=self.work_dir))
        create_empty_environment(folder / "python")
        commands = [*job.commands]
        commands[-1] = last_command or commands[-1]
        depth = f"--depth={job.depth}" if job.depth else ""
        clone = f"git clone -q {depth} -b {event.ref} file://{self.origin}"
        lines = [
            "rm /run/skep.sock; unset DOCKER_HOST DOCKER_CONFIG GITHUB_ACTIONS GITLAB_CI",
            format_exports(self._build_variables(job, folder)),
            'cd; PATH="$HOME/python/bin:$PATH"; env >variables',
            f"{'mkdir' if job.depth is None else clone} checkout; cd checkout",
            f"code=0; bash -ec {shlex.quote('; '.join(commands))} || code=$?",
            *([] if last_command else job.final_commands),
            "exit $code",
        ]
        log = shell.run(self.host, "\n".join(lines), exit_code, timeout_s=400)
        (folder / "log").write_text(log)
        print(log)  # noqa: T201 - pytest shows it after a failure
        return log

    def _build_variables(self, job: Job, folder: Path) -> dict[str, str]:
        if job.audience:
            variables = {"SKEP_ID_TOKEN": self.issuer.sign(job.claims, job.audience)}
            variables["CI_PROJECT_DIR"] = f"{folder}/checkout"
        else:
            variables = self.issuer.build_github_variables(job.claims)
            variables |= {"RUNNER_TEMP": str(folder), "GITHUB_STEP_SUMMARY": f"{folder}/summary"}
        return {
            **job.variables,
            **variables,
            **self.api.variables,
            "HOME": str(folder),
            "SKEP_WHEEL": build_wheel().as_uri(),
            "SKEP_SHA256": hash_file(build_wheel()),
            "CLUSTER": self.host.address,
            "CA_FINGERPRINT": self.host.get("/cluster/tls")["Fingerprint"],
        }
