"""The month of every application: its steps, in their order.

After each step, judge.py renews the connections to the database, writes, and reads the step's
records back.
"""

import re
from contextlib import contextmanager

from tests.apps.images import BROKEN
from tests.apps.judge import StepEndedError
from tests.apps.site import RequestError
from tests.apps.user import User
from tests.support.schedules import postpone_schedules
from tests.support.waiting import wait_until

STEPS = []

# The warnings that are true in some steps.
_DOWNTIME = r"^Warning \(downtime\)"
_NEW_PASSWORD = r"must be changed in the server|only at its first start"
_RESTART = r"does not restart the database's clients|restarts in a rollout"
_EMPTY = r"the snapshot .* holds no data"
_NOT_COPIED = r"only an image declares it|its load command can read any passwords"

_DATABASE_SETTINGS = {
    "postgres": ["-c", "work_mem=8MB"],
    "mariadb": ["--max-connections=200"],
    "mongo": ["--wiredTigerCacheSizeGB=0.5"],
}


def step(applies=lambda _application: True):
    """Add a function to the month of the applications for which `applies` holds."""

    def add(function):
        function.applies = applies
        STEPS.append(function)
        return function

    return add


def has_server(application):
    return bool(application.database)


def has_canary(application):
    return application.has_canary


# Releases


@step()
def first_deploy(month):
    site = month.user.site
    month.succeed(f"skep init --domain {site.host} --write")
    compose = month.project.folder / "compose.yaml"
    compose.write_text(postpone_schedules(compose.read_text()))
    deadline = month.application.first_deadline
    month.succeed(f"skep deploy --deadline {deadline}" if deadline else "skep deploy")
    _wait_for_certificate(site)
    try:
        month.application.set_up(site, month.project)
    except RequestError as error:
        month.end_step(f"no write works: `skep deploy` has ended with 0, but {error}")
    month.open()


@step(lambda application: not application.has_canary)
def refused_canary(month):
    """Ask for a canary, whose two tasks would write files that only one may write."""
    saved = month.project.save()
    with month.project.edit() as compose:
        compose["services"]["web"]["x-skep"]["rollout"] = {"strategy": "canary"}
    month.project.version = month.application.versions[1]
    if "use rolling updates" not in (output := month.fail("skep deploy")):
        month.report(f"no remedy: {output}")
    month.require_no_failure()
    month.project.restore(saved)


@step()
def next_version(month):
    month.project.version = month.application.versions[1]
    month.change("skep deploy", *_allow_downtime(month))


@step()
def rollback(month):
    """Let the older version meet the newer schema, and then deploy the newer one again."""
    if month.application.reads_newer_schema:
        month.change("skep rollback", *_allow_downtime(month))
    elif not month.project.run("skep rollback").exit_code:
        month.require_writes("`skep rollback` has ended with 0")
    month.change("skep deploy --skip-canary", *_allow_downtime(month))


@step()
def broken_version(month):
    version, month.project.version = month.project.version, BROKEN
    month.fail("skep deploy")
    month.project.version = version


@step()
def changed_settings(month):
    """Change the database and its client in one deploy."""
    with month.project.edit() as compose:
        _set_variable(compose, "TZ", "Europe/Berlin")
        if database := month.application.database:
            compose["services"]["db"]["command"] = _DATABASE_SETTINGS[database]
    month.change("skep deploy", _DOWNTIME)


# Secrets


@step(has_server)
def new_password(month):
    _rotate_password(month, "second-password-of-the-database")


@step(lambda application: "database_url" in application.secrets)
def new_password_and_url(month):
    """Change the password and the client's URL in one deploy."""
    password = "password-in-a-new-url"
    with _change_by_hand(month, password):
        month.project.change_password(password)
        # For MongoDB, the plan asks to confirm the change by hand.
        flags = re.findall(r"--accept credential:db:\w+", month.project.ask("skep plan").output)
        month.change(" ".join(["skep deploy --skip-canary", *flags]), _DOWNTIME, _NEW_PASSWORD)


@step()
def new_secret(month):
    _rotate(month, *month.application.new_secret, *_allow_downtime(month))
    _require_no_gap(month)


@step()
def wrong_secret(month):
    _rotate_to_wrong_value(month)


@step(has_canary)
def new_secret_in_canary(month):
    name, value = month.application.new_secret
    _start_canary(month, "with a new secret")
    _rotate(month, name, f"{value}-2")
    _require_no_gap(month)
    month.change("skep status --watch")


@step(has_canary)
def wrong_secret_in_canary(month):
    _start_canary(month, "with a wrong secret")
    _rotate_to_wrong_value(month)
    month.project.run("skep status --watch")  # the wrong value may have aborted the canary
    month.change("skep deploy --skip-canary")


@step(lambda application: has_server(application) and has_canary(application))
def new_password_in_canary(month):
    _start_canary(month, "with a new password")
    _rotate_password(month, "third-password-of-the-database")
    month.change("skep status --watch")


# Data


@step()
def backup_and_trial(month):
    volumes = month.application.volumes
    month.backed_up = list(month.user.records)
    month.change(f"skep volume backup {' '.join(volumes)}")
    output = ""
    for volume in volumes:
        if volume not in output:  # a trial takes all volumes of a service
            output += month.change(f"skep volume trial {volume}")
    month.require_no_failure()


@step()
def restore(month):
    volumes, output = month.application.volumes, ""
    month.cluster.damage(volumes)
    if not month.user.find_lost(month.user.site, month.backed_up[:1], attempts=1):
        month.end_step("no damage: the first record is still there")
    for volume in volumes:
        if not re.search(rf"\b{volume}\b.* restored", output):
            output += month.succeed(f"skep volume restore {volume} --replace", _RESTART, _EMPTY)
    if month.application.database:  # the manual asks for a restart of the clients
        for service in _list_clients_without_jobs(month):
            _restart(month, service)
    month.user.forget_since(month.backed_up)
    month.require_writes("the restore has ended with 0")
    month.read_all_records_afterwards()


@step()
def preview(month):
    stack = month.application.name
    site = month.cluster.add_site(f"pr-1.{month.user.site.host}")
    visitor, copied = User(month.application, site, "preview"), list(month.user.records)
    month.project.declare_previews(month.user.site.host)
    flags = "--env pr-1 --data-from production --clean-with none"
    month.change(f"DOMAIN={site.host} skep deploy {flags}", _NOT_COPIED)
    _wait_for_certificate(site)
    month.require_records([copied[0], *copied[-20:]], site)
    if error := visitor.find_write_error(site):
        month.report(f"no write works: the preview's deploy has ended with 0, but {error}")
    for text in visitor.records:
        if not visitor.find_lost(month.user.site, [text], attempts=1):
            month.report(f"leaked record: production has {text}")
    month.change(f"skep stack rm {stack}-pr-1")
    month.require_no_failure()


# Machines


@step(lambda application: application.database == "postgres")
def failover_on(month):
    with month.project.edit() as compose:
        compose["services"]["db"]["x-skep"]["failover"] = True
    month.change("skep deploy", _DOWNTIME)


@step()
def drain(month):
    node = _find_database_machine(month).hostname
    if month.cluster.has_group():
        _move_other_volumes(month, node)
        month.change(f"skep node drain {node}")
    else:
        month.change(f"skep node drain {node} --move-data")
    month.change(f"skep node activate {node}")
    month.wait_for_status()


@step()
def reboot(month):
    month.cluster.shut_down(month.cluster.machines)
    month.cluster.boot()
    month.wait_for_writes("the reboot")
    month.wait_for_status()


@step()
def power_cut(month):
    """Cut the power of the database's node. Only PostgreSQL goes on without it."""
    machine = _find_database_machine(month)
    if month.cluster.has_group():
        _move_other_volumes(month, machine.hostname)
    month.cluster.cut_power(machine)
    if month.cluster.has_group():
        month.wait_for_writes("the power cut")
    else:
        wait_until(lambda: "down" in month.project.ask("skep status").output, "the loss", 120)
    month.cluster.boot()
    month.wait_for_writes("the node's return")
    month.wait_for_status()
    month.read_all_records_afterwards()


def _allow_downtime(month):
    """Return the true warning of an update: without a canary, the old task stops first."""
    return () if month.application.has_canary else (_DOWNTIME,)


def _require_no_gap(month):
    if month.application.has_canary and not month.application.needs_worker:
        month.require_no_failure()


def _wait_for_certificate(site):
    """Wait for the CA, which a deploy does not."""

    def has_certificate(address):
        try:
            with site.at(address).connect():
                return True
        except RequestError:
            return False

    wait_until(lambda: all(map(has_certificate, site.addresses)), "the certificate", 120)


def _set_variable(compose, name, value):
    compose["services"]["web"].setdefault("environment", {})[name] = value


def _start_canary(month, release):
    with month.project.edit() as compose:
        _set_variable(compose, "RELEASE", release)
    month.change("skep deploy --until-paused")


def _rotate(month, name, value, *true_warnings):
    (month.project.folder / "secrets" / name).write_text(value)
    line = f"skep secret rotate {month.application.name}_{name} secrets/{name}"
    month.change(line, *true_warnings)


def _rotate_password(month, password):
    try:
        with _change_by_hand(month, password):
            month.project.change_password(password)  # a later deploy warns of an outdated file
            _rotate(month, "db_password", password, _NEW_PASSWORD)
            month.renew_connections()
    except StepEndedError:
        month.project.ask(f"skep secret rollback {month.application.name}_db_password")
        raise


@contextmanager
def _change_by_hand(month, password):
    """Set MongoDB's password, as Skep's manual asks, and set it back if the block fails."""

    def change(old, new):
        if month.application.database == "mongo":
            script = f"db.changeUserPassword('root', '{new}')"
            line = f'skep exec db mongosh --quiet -u root -p {old} admin --eval "{script}"'
            month.succeed(line)

    former = (month.project.folder / "secrets/db_password").read_text()
    change(former, password)
    try:
        yield
    except StepEndedError:
        change(password, former)
        raise


def _rotate_to_wrong_value(month):
    name, value = month.application.wrong_secret
    secret = f"{month.application.name}_{name}"
    month.fail(f"printf %s '{value}' | skep secret rotate {secret} -")
    month.change(f"skep secret rollback {secret}", *_allow_downtime(month))


def _list_clients_without_jobs(month):
    services = {service["Spec"]["Name"]: service for service in month.cluster.get("/services")}
    return [name for name in month.clients if "Replicated" in services[name]["Spec"]["Mode"]]


def _restart(month, service):
    if month.application.has_canary and service.endswith("_web"):
        month.succeed(f"docker service update --detach --force {service}")
        month.succeed(f"skep rollout status --quiet --until-paused {service}")
        month.succeed("skep promote")
    else:
        month.succeed(f"docker service update --quiet --force {service}")


def _find_database_machine(month):
    homes = month.cluster.list_homes()
    volume = month.application.volumes[0]
    if not month.cluster.has_group():
        return homes[volume]
    roles = month.project.ask("skep exec db.1 skep-member status").output.split()[1::2]
    return homes[volume + ("", "-2", "-3")[roles.index("primary")]]


def _move_other_volumes(month, node):
    """Leave only a member of the group on a node, since other volumes would wait for it."""
    other = next(machine for machine in month.cluster.machines if machine.hostname != node)
    for volume in month.application.volumes[1:]:
        if month.cluster.list_homes()[volume].hostname == node:
            month.change(f"skep volume move {volume} {other.hostname}")
