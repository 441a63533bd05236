"""A stack whose client has a copy of the database's password in a URL."""

from msgspec.structs import replace

from skep.api.types.secrets import SecretSpec
from tests.stateful.specs import with_container
from tests.unit.manager.orchestrator.claims.world import app
from tests.unit.manager.stacks.databases import FROM_FILE, database
from tests.unit.manager.stacks.harness import stack

OLD, NEW = b"old-password-0123", b"new p@ssword"
URL = b"postgres://postgres:%b@db/postgres\n"
OLD_URL, NEW_URL = URL % OLD, URL % b"new%20p%40ssword"
EDITED_URL = OLD_URL.replace(b"\n", b"?a=b")
DB = with_container(database(secrets=("shop_key",)), Env=FROM_FILE)


def release(key=OLD, url=OLD_URL, *others, url_labels=None, **options):
    spec = stack(DB, app("web", secrets=("shop_url",), **options), *others, key=key)
    copy = SecretSpec(Name="shop_url", Data=url, Labels=url_labels or {})
    return replace(spec, Secrets=[*spec.Secrets, copy])
