"""Try a password on the database of a stack."""

from __future__ import annotations

LOGINS = {
    "postgres": 'PGPASSWORD=$1 psql -h "$(hostname)" -U postgres -c "$2"',
    **{
        client: f'for u in root shop; do MYSQL_PWD=$1 {client} -h "$(hostname)" -u $u -e "$2"; done'
        for client in ("mysql", "mariadb")
    },
}


def find_container(host, service):
    return host.docker("ps", "-q", f"--filter=name={service}.1.").stdout.strip()


def accepts(host, stack, password):
    login = ("sh", "-ec", LOGINS[stack.partition("-")[0]], "sh", password, "SELECT 1")
    container = find_container(host, f"{stack}_db")
    return host.docker("exec", container, *login, check=False).returncode == 0
