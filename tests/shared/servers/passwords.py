"""Passwords of the fixture `acl_server`, and checks that no message reveals them."""

import traceback

SECRET = "correct-horse-battery"
WRONG = "wrong-horse-staple"
EVERYTHING = "~* &* +@all"


def url_of(server, user, password):
    return f"redis://{user}:{password}@127.0.0.1:{server.port}/0"


def assert_no_password(*values):
    for value in values:
        text = value if isinstance(value, str) else str(value)
        assert SECRET not in text
        assert WRONG not in text


def all_messages(error, client, caplog):
    return (
        str(error),
        repr(error),
        repr(error.args),
        "".join(traceback.format_exception(error)),
        repr(client),
        client.url,
        repr(client._options),
        caplog.text,
    )
