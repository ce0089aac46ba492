"""A prefix, a key pattern or a URL with a stray character is refused, because it would name other data."""

import unicodedata

import pytest
from shared.processes.command_line import OK, error_message, invoke

from redislock import Client, ConfigurationError, sql
from redislock._base.options import find_stray_character

pytestmark = pytest.mark.usefixtures("clean_environment")

# The change of a value, and what the error calls it.
STRAYS = {
    "CRLF": ("{}\r", "line break"),
    "LF": ("{}\n", "line break"),
    "tab": ("\t{}", "control character"),
    "inside": ("{}\x1bx", "control character"),
    "space after": ("{} ", "ends with a space"),
    "space before": (" {}", "begins with a space"),
    "no-break space": ("{}\xa0", "ends with a space"),
    "byte order mark": ("\ufeff{}", "U+FEFF"),
    "zero-width space": ("{}\u200b", "U+200B"),
}
for_each_stray = pytest.mark.parametrize(("stray", "cause"), STRAYS.values(), ids=STRAYS)


@for_each_stray
@pytest.mark.parametrize(
    ("variable", "value"),
    [("REDISLOCK_PREFIX", "shop"), ("REDISLOCK_URL", "memory://shop"), ("REDIS_CONN", "memory://shop")],
)
def test_variable_is_refused(monkeypatch, variable, value, stray, cause):
    monkeypatch.setenv(variable, stray.format(value))
    with pytest.raises(ConfigurationError, match=variable) as caught:
        Client("memory://" if variable == "REDISLOCK_PREFIX" else None)
    assert cause in str(caught.value)
    assert "shop" not in str(caught.value)


@for_each_stray
@pytest.mark.parametrize(
    ("command", "option", "value"),
    [
        ("init ann 5", "--url", "memory://shop"),
        ("init ann 5 --url memory://", "--prefix", "shop"),
        ("init ann 5 --url memory://", "--balance-key", "shop:{user}"),
        ("stock set tee 5 --url memory://", "--stock-key", "shop:{sku}"),
        ("locks --url memory://", "--prefix", "shop"),
        ("compare", "--url", "memory://shop"),
    ],
)
def test_option_is_refused(command, option, value, stray, cause):
    message = error_message(invoke(*command.split(), option, stray.format(value)))
    assert option in message
    assert cause in message
    assert "shop" not in message


@for_each_stray
@pytest.mark.parametrize("command", ["relay --once", "audit"])
def test_no_second_sqlite_file_is_created(server, tmp_path, command, stray, cause):
    database = stray.format(f"sqlite:///{tmp_path}/shop.db")
    assert cause in error_message(invoke(*command.split(), "--url", server.url, "--database", database))
    assert not list(tmp_path.iterdir())


@for_each_stray
@pytest.mark.parametrize("url", ["sqlite:///shop.db", "postgresql://127.0.0.1:1/shop"])
def test_url_of_a_database_is_refused(url, stray, cause):
    with pytest.raises(ConfigurationError) as caught:
        sql.connect(stray.format(url))
    assert cause in str(caught.value)


@pytest.mark.parametrize("prefix", ["", "my shop", "läden", "a\u200cb"])
def test_other_prefixes_are_accepted(server, user, prefix):
    invoke("init", user, 5, "--url", server.url, "--prefix", prefix, code=OK)
    with Client(server.url, prefix=prefix) as client:
        assert client.balance(user) == 5


def test_keyword_still_reaches_keys_with_a_stray_character(monkeypatch):
    monkeypatch.setenv("REDISLOCK_PREFIX", "shop\r")
    with Client("memory://", prefix="shop\r") as client:
        assert client.keys("ann")["balance"] == "shop\r:{ann}:balance"


def test_core_agrees_with_the_unicode_tables_of_python():
    for character in map(chr, range(0x110000)):
        category = unicodedata.category(character)
        if category in {"Cn", "Co"}:  # the core may know a newer version of Unicode; private use
            continue
        found = find_stray_character(f"a{character}")
        assert bool(found) == (category in {"Cc", "Cf"} or character.isspace()), ascii(character)
        assert category != "Cf" or f"U+{ord(character):04X};" in found
        assert bool(find_stray_character(f"a{character}b")) == (category == "Cc"), ascii(character)
