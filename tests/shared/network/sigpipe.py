"""Check that cut connections do not end a program in which SIGPIPE has its default action."""

import time

from shared.processes import programs

SIGPIPE_PROGRAM = """
    import signal, sys, redislock
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)
    client = redislock.Client(sys.argv[1], timeout=5, **dict(each.split("=") for each in sys.argv[2:]))
    print("ready")
    for line in sys.stdin:
        try:
            if line == "watch\\n":
                client.withdraw_watch("nobody", 1)
            elif line == "read\\n":
                client.balance("nobody")
            else:
                client.withdraw_lua("nobody", int(line))
        except redislock.Error as error:
            print(type(error).__name__)
        else:
            print("done")
    client.close()
"""


def check_sigpipe(proxy, url, *options):
    program = programs.start_python(SIGPIPE_PROGRAM, url, *options)
    output = iter(program.stdout.readline, "")
    assert next(output) == "ready\n"

    for number in range(60):
        call = ["read", "watch", 1][number % 3]
        print(call, file=program.stdin, flush=True)
        assert next(output, "died") != "died"
        # The client checks only idle connections before writing; test both.
        time.sleep(0.012 if number % 2 else 0)
        proxy.cut_all("rst" if number % 4 < 2 else "fin")
        print(call, file=program.stdin, flush=True)
        assert next(output, "died") != "died"
        proxy.drop("request")  # without a reader, a large request is written only in part
        proxy.release()
    programs.finish(program)
