"""Judge each step by what the application's user and its operator see."""

import re
import time
from contextlib import ExitStack, contextmanager, nullcontext
from dataclasses import dataclass, field, replace

from tests.apps.project import Project
from tests.apps.site import RequestError
from tests.apps.user import ATTEMPTS_AFTER_RESET, User
from tests.support.waiting import TIMEOUT_SCALE, wait_until

_ALL_IS_WELL = "Nothing is wrong"
_WARNING = re.compile(r"^(?:warning|hazard)\b.*", re.IGNORECASE | re.MULTILINE)
_RECOVERY_TIMEOUT_S = 300


class StepEndedError(Exception):
    """A step cannot go on. Its problems say why."""


@dataclass
class Outcome:
    """What a step has shown. Each problem begins with its kind, such as `lost records:`."""

    problems: list[str] = field(default_factory=list)
    failures: list[str] = field(default_factory=list)
    request_count: int = 0
    commands: list = field(default_factory=list)

    @property
    def line_count(self):
        return sum(len(command.output.splitlines()) for command in self.commands)


class Month:
    """The state of an application's month, and the checks that its steps share."""

    def __init__(self, application, cluster, folder):
        self.application, self.cluster = application, cluster
        self.project = Project(application, cluster, folder)
        self.user = User(application, cluster.add_site(f"{application.name}.example.com"))
        self.outcome = Outcome()
        self.is_open = False
        self.backed_up = []
        self._compared = set()
        self._stream = ExitStack()

    def open(self):
        """Let the user in, who from now on writes during each step."""
        self.is_open = True
        if self.application.listen:
            self._stream.enter_context(self.user.keep_listening())

    def close(self):
        self._stream.close()

    def run_step(self, step):
        """Run a step and the checks after it. After a step that ends early, repair the stack."""
        self.outcome, saved = Outcome(), self.project.save()
        try:
            with self._count():
                step(self)
            self._check_application()
        except StepEndedError:
            if self.is_open:
                self._repair(saved)
        return self.outcome

    def report(self, problem):
        self.outcome.problems.append(problem)

    def end_step(self, problem):
        self.report(problem)
        raise StepEndedError

    def succeed(self, line, *true_warnings):
        """Run a sound command. It must end with 0, and may warn only of these patterns."""
        command = self.project.run(line)
        if command.exit_code:
            self.end_step(f"sound command failed: {command}")
        for warning in _WARNING.findall(command.output):
            if not any(re.search(pattern, warning) for pattern in true_warnings):
                self.report(f"false warning: {warning}")
        return command.output

    def change(self, line, *true_warnings):
        """Run a sound command, after which a write must work at once."""
        output = self.succeed(line, *true_warnings)
        self.require_writes(f"`{line}` has ended with 0")
        return output

    def fail(self, line):
        """Run a command with a mistake. It must say so, and leave the application working."""
        command = self.project.run(line)
        if command.exit_code not in (1, 3):  # it has failed, or it waits for a decision
            self.report(f"mistake not reported: {command}")
        self.require_writes(f"`{line}` has ended with {command.exit_code}")
        return command.output

    def require_writes(self, moment, **options):
        if error := self.user.find_write_error(self.reachable_site, **options):
            self.end_step(f"no write works: {moment}, but {error}")

    def renew_connections(self):
        """End the pooled connections, which can outlast a password or a server, and write."""
        self.cluster.reset_database_connections(self.clients)
        self.require_writes("the connections were renewed", attempts=ATTEMPTS_AFTER_RESET)

    def require_no_failure(self):
        """Report the requests that have failed in this step, which should disturb nobody."""
        if self.user.failures:
            self.report(f"failed requests: {self.user.failures}")

    def require_records(self, texts, site=None):
        if lost := self.user.find_lost(site or self.user.site, texts):
            self.report(f"lost records: {lost}")

    def read_all_records_afterwards(self):
        """Let the checks after this step read all records, and not only the step's own."""
        self._compared.clear()

    def wait_for_writes(self, what):
        """Wait until the application is back. Meanwhile, `skep status` must name a problem."""
        deadline_s = time.monotonic() + _RECOVERY_TIMEOUT_S * TIMEOUT_SCALE
        has_reported = False
        while True:
            before = self.project.ask("skep status")
            error = self.user.find_write_error(self.reachable_site)
            if not error:
                return
            after = self.project.ask("skep status")
            if not has_reported and _ALL_IS_WELL in before.output and _ALL_IS_WELL in after.output:
                self.report(f"false status: {_ALL_IS_WELL} after {what}, but {error}")
                has_reported = True
            if time.monotonic() > deadline_s:
                self.end_step(f"no write works: after {what}, {error}\n{after}")

    def wait_for_status(self):
        """Wait until `skep status` ends with 0."""
        try:
            wait_until(lambda: not self.project.ask("skep status").exit_code, "", 120)
        except AssertionError:
            self.report(f"false alarm: {self.project.ask('skep status')}")

    @property
    def reachable_site(self):
        addresses = tuple(machine.address for machine in self.cluster.running)
        return replace(self.user.site, addresses=addresses)

    @property
    def clients(self):
        """The services that run the application's own image."""
        services = self.application.services
        names = (name for name in services if services[name]["image"] == services["web"]["image"])
        return [f"{self.application.name}_{name}" for name in names]

    @contextmanager
    def _count(self):
        user, commands = self.user, self.project.commands
        user.failures, user.request_count = [], 0
        commands.clear()
        try:
            with user.write_steadily() if self.is_open else nullcontext():
                yield
        finally:
            self.outcome.failures, self.outcome.request_count = user.failures, user.request_count
            self.outcome.commands = commands.copy()

    def _check_application(self):
        self.renew_connections()
        self._check_new_records()
        if self.application.listen:
            self._check_stream()

    def _check_new_records(self):
        self.require_records([text for text in self.user.records if text not in self._compared])
        self._compared = set(self.user.records)

    def _check_stream(self):
        def hears_new_record():
            try:
                texts.add(self.user.write(self.user.site))
            except RequestError:
                return False
            time.sleep(0.5)
            return texts & self.user.heard

        texts = set()
        try:
            wait_until(hears_new_record, "a record in the stream", 60)
        except AssertionError as error:
            self.report(f"silent stream: {error}")

    def _repair(self, saved):
        """Deploy the files and secrets from before the step, so that the month can go on."""
        self.cluster.boot()
        self.project.restore(saved)
        command = self.project.ask("skep deploy --replace --skip-canary --restore-secrets")
        error = self.user.find_write_error(self.user.site)
        if command.exit_code or error:
            self.report(f"no repair: {command}\n{error}")
            self.is_open = False
        else:
            self._check_new_records()
