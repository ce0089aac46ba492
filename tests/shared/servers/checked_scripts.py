"""Lets redislock's scripts fail if they pass a Lua number to a command.

Some servers, such as Redis 7.2.1, turn the number 100000000 into "1e+8", which is no integer for commands.
"""

import hashlib
from pathlib import Path

import redis
from shared.network.proxy import Proxy

from redislock import _core

SOURCES = Path(__file__).parents[3] / "src"
SCRIPTS = sorted([*SOURCES.glob("*/scripts/*.lua"), *SOURCES.glob("*/strategies/*.lua")])
# It fails at the end, because a script may catch errors.
_CHECKING = """
local mistake
local function checked(call)
  return function(...)
    for _, argument in ipairs({...}) do
      if type(argument) == 'number' then mistake = table.concat({...}, ' ') end
    end
    return call(...)
  end
end
local redis = {call = checked(redis.call), pcall = checked(redis.pcall), sha1hex = redis.sha1hex,
               acl_check_cmd = redis.acl_check_cmd}
local reply = (function() %s end)()
return mistake and {err = 'UNFORMATTED a number in ' .. mistake} or reply
"""


def read_embedded(source: Path) -> str:
    """Return a script as the installed module contains it. It is found by its first line."""
    first_line = source.read_bytes().partition(b"\n")[0]
    module = Path(_core.__file__).read_bytes()
    start = module.index(first_line)
    return module[start : module.index(b"\0", start)].decode()


def refusing_numbers(script: str) -> str:
    """Return a script that does the same, but replies with an error if a command has got a number."""
    return _CHECKING % script


def _as_argument(text: str) -> bytes:
    return b"$%d\r\n%s\r\n" % (len(text.encode()), text.encode())


class CheckingProxy(Proxy):
    """Replaces each script, or its digest, with its checked version. `unused` has those that have not run."""

    def __init__(self, port: int, raw: redis.Redis) -> None:
        self.unused = set(SCRIPTS)
        self._replacements = []
        for source in SCRIPTS:
            script = read_embedded(source)
            digest = hashlib.sha1(script.encode(), usedforsecurity=False).hexdigest()
            checked = refusing_numbers(script)
            self._replacements.append((source, _as_argument(script), _as_argument(checked)))
            self._replacements.append((source, _as_argument(digest), _as_argument(raw.script_load(checked))))
        super().__init__(port)

    def rewrite(self, request: bytes) -> bytes:
        for source, original, checked in self._replacements:
            if original in request:
                self.unused.discard(source)
                request = request.replace(original, checked)
        return request
