"""What Python writes to stderr when a program forks after it has used a lock."""

import sys

# The lock has started a native thread, and from Python 3.12 on, a fork warns if there are other threads.
# Some versions also print the program's line.
FORK_WARNING = (
    r"<string>:\d+: DeprecationWarning: .* is multi-threaded, use of fork\(\) .*\n(  .*\n)?"
    if sys.version_info >= (3, 12)
    else ""
)
