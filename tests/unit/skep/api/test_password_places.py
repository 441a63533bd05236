"""A new password reaches each place as its reader needs it, and nothing else changes."""

import configparser
import json
from contextlib import suppress
from urllib.parse import parse_qs, quote, unquote, urlsplit

import pytest
import yaml
from hypothesis import assume, given
from hypothesis import strategies as st

from skep.api.errors import InvalidArgument
from skep.api.password_places import (
    Account,
    Syntax,
    Text,
    find_places,
    list_login_settings,
    replace_password,
)

STRONG = "first-password-0123"


def account(password, new="new", user="app", **fields):
    return Account(
        password=password,
        replacement=new,
        users=frozenset({user}),
        hosts=frozenset({"db", "postgres"}),
        keywords="(?<![a-z])db|database|datasource|postgres",
        is_common=password != STRONG,
        **fields,
    )


def as_file(content, name="settings"):
    return Text(content, (name, name))


@pytest.mark.parametrize("password", [STRONG, "app", "postgres", "db"])
@pytest.mark.parametrize(
    "template",
    [
        "postgres://app:{}@postgres/app\n",
        "postgres://app:{}@db:5432/postgres?application_name=app",
        "jdbc:postgresql://db/app?user=app&password={}&ssl=true",
        "app:{}@tcp(db:3306)/app",
        "host=db user=app password={} dbname=postgres",
        "Host=db;Username=app;Password={};Database=app",
        "db:5432:app:app:{}\n",
        '{{"host": "db", "user": "app", "password": "{}", "driver": "postgres"}}',
        '{{"url":"postgres:\\/\\/app:{}@db\\/app"}}',
        "production:\n  adapter: postgres\n  host: db\n  password: {}  # of app\n",
        "[database]\nhost = db\nuser = app\npassword = {}\n",
        "export DB_USER=app\nexport DB_PASSWORD='{}'\n",
        "define('DB_NAME', 'app');\ndefine('DB_PASSWORD', '{}');",
        "<dbPassword>{}</dbPassword>",
        "spring.datasource.password={}\r\n",
    ],
)
def test_only_the_password_changes(template, password):
    text = as_file(template.format(password))

    assert replace_password(text, account(password)) == template.format("new")


@pytest.mark.parametrize(
    ("text", "password"),
    [
        (as_file("postgres://reader:{}@db/app"), STRONG),
        (as_file("redis://:{}@cache"), STRONG),
        (as_file("DB_PASSWORD={}-2"), STRONG),
        (as_file("DB_PASSWORD=my_{}"), "app"),
        (as_file("{}://app:other@db/postgres"), "postgres"),
        (as_file("psql -U {} -h db"), "app"),
        (as_file("{}\n", "db_user"), "app"),
        (Text("{}", ("DB_NAME",)), "app"),
    ],
)
def test_other_values_are_no_places(text, password):
    text = text._replace(content=text.content.format(password))

    assert find_places(text, account(password)) == []


@pytest.mark.parametrize(
    ("text", "password"),
    [
        (as_file("postgres://app:{}@elsewhere/app"), STRONG),
        (as_file("postgres://$USER:{}@db/app"), "app"),
        (as_file("https://elsewhere/?password={}"), STRONG),
        (as_file("SMTP_PASSWORD={}"), STRONG),
        (as_file("SECRET_KEY={}"), "app"),
        (as_file("DB_USER=reader\nDB_PASSWORD={}"), STRONG),
        (as_file("DB_USER=app\nDB_PASSWORD={0}\nRO_DB_USER=ro\nRO_DB_PASSWORD={0}"), STRONG),
        (as_file("jdbc:postgresql://db/app?user=reader&password={}"), STRONG),
        (as_file("DB_HOST=elsewhere\nDB_PASSWORD={}"), STRONG),
        (as_file("db:\n  password: {0}\nmail:\n  password: {0}\n"), STRONG),
        (as_file("password: {}"), "app"),
        (as_file("DB_PASSWORD: {} store"), "app"),
        (as_file("mysql -p{}"), "app"),
        (as_file('"app" "{}"'), STRONG),
        (as_file("\0DB_PASSWORD={}"), STRONG),
        (as_file("{}", "admin_password"), STRONG),
        (as_file("{}", "key"), "app"),
        (Text("{}", ("DB_PASSWORD",), list_login_settings("DB_USER=reader")), STRONG),
        (as_file("{0} " * 501), "app"),
        (as_file("DB_PASSWORD={}\n" + "DB_USER=app\n" * 100), STRONG),
    ],
)
def test_text_with_an_unclear_place_is_not_changed(text, password):
    text = text._replace(content=text.content.format(password))

    with pytest.raises(InvalidArgument, match="may also be something else"):
        replace_password(text, account(password))


def test_password_of_two_accounts_changes_only_beside_its_user():
    shared = account(STRONG, is_shared=True)

    places = [
        find_places(as_file(template.format(STRONG)), shared)
        for template in ("DB_PASSWORD={}", "postgres://app:{}@db")
    ]

    assert [place.syntax for [place] in places] == [Syntax.UNCLEAR, Syntax.URL]


def test_former_password_is_not_found_inside_the_new_one():
    text = as_file(f"postgres://app:{STRONG}%21@db")

    assert find_places(text, account(STRONG, f"{STRONG}!")) == []


@pytest.mark.parametrize(
    ("template", "new"),
    [
        ("DB_PASSWORD={}", "a b"),
        ("define('DB_PASSWORD', '{}');", "it's"),
        ("DB_PASSWORD: {}", "12345"),
        ("[alembic]\nurl = postgres://app:{}@db/app", "a@b"),
    ],
)
def test_password_that_an_unknown_format_may_misread_is_refused(template, new):
    with pytest.raises(InvalidArgument, match="only letters and digits"):
        replace_password(as_file(template.format(STRONG)), account(STRONG, new))


def write_url(password):
    return f"postgres://app:{quote(password, safe='')}@db/app"


def read_url(url):
    parts = urlsplit(url)
    assert (parts.scheme, parts.username, parts.hostname) == ("postgres", "app", "db")
    return unquote(parts.password)


def write_settings(password):
    return {"host": "db", "password": password, "port": 5432}


def read_settings(settings):
    assert settings == write_settings(settings["password"])
    return settings["password"]


def read_ini(content):
    parser = configparser.ConfigParser()
    parser.read_string(content)
    return parser["database"]["password"]


FORMATS = {
    "db_password": (lambda password: f"{password}\n", lambda content: content[:-1]),
    "url": (write_url, read_url),
    "sparse_url": (lambda p: f"postgres://app:{quote(p, safe='!$&()*+,;=:')}@db/app", read_url),
    "query": (
        lambda password: f"jdbc:postgresql://db/app?password={quote(password, safe='')}&a=b",
        lambda url: parse_qs(url.partition("?")[2])["password"][0],
    ),
    "url.json": (lambda p: json.dumps([write_url(p)]), lambda c: read_url(json.loads(c)[0])),
    "settings.json": (
        lambda password: json.dumps(write_settings(password)),
        lambda content: read_settings(json.loads(content)),
    ),
    "settings.yaml": (
        lambda password: yaml.safe_dump(write_settings(password), allow_unicode=True, width=999),
        lambda content: read_settings(yaml.safe_load(content)),
    ),
    "settings.ini": (
        lambda password: f"[database]\nhost = db\npassword = {password.replace('%', '%%')}\n",
        read_ini,
    ),
}
WORDS = st.sampled_from(["app", "db", "postgres", "password", "host", "5432", "null", "1e3", "0x1"])
SYMBOLS = st.text("ab1 !\"#$%&'()*+,-./:;<=>?@[\\]^_`{|}~ä€", min_size=1, max_size=12)
PASSWORDS = WORDS | SYMBOLS | st.text(min_size=1, max_size=12).filter(str.isprintable)


@given(st.sampled_from(sorted(FORMATS)), PASSWORDS, PASSWORDS)
def test_reader_gets_the_new_password_unless_the_change_is_refused(name, old, new):
    write, read = FORMATS[name]
    assume(old != new and read(write(old)) == old)

    with suppress(InvalidArgument):
        assert read(replace_password(as_file(write(old), name), account(old, new))) == new


@given(st.sampled_from(sorted(FORMATS.keys() - {"settings.ini"})), SYMBOLS, PASSWORDS)
def test_urls_json_and_yaml_take_any_password(name, symbols, new):
    write, read = FORMATS[name]
    old = f"first{symbols}0123"
    assume(old != new)

    assert read(replace_password(as_file(write(old), name), account(old, new))) == new
