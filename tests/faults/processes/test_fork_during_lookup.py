"""A process forks while the system's resolver waits for a DNS server, and the child looks up a name, too."""

import platform
import socket

import pytest
from shared.processes import programs
from shared.timing.clocks import needs_shims

pytestmark = [
    pytest.mark.gate,
    pytest.mark.ci,
    *needs_shims,
    pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="sets the DNS server of glibc"),
]

# Lets the real resolver ask only the DNS server of the test, and only once.
RESOLVER = """
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <dlfcn.h>
#include <netdb.h>
#include <resolv.h>
#include <stdlib.h>
typedef int lookup(const char *, const char *, const struct addrinfo *, struct addrinfo **);
int getaddrinfo(const char *name, const char *service, const struct addrinfo *hints,
                struct addrinfo **found) {
    if (!(_res.options & RES_INIT)) res_init();
    _res.nscount = _res.retry = 1;
    _res.retrans = 30;
    _res.nsaddr_list[0] = (struct sockaddr_in){
        AF_INET, htons(atoi(getenv("DNS_PORT"))), {htonl(INADDR_LOOPBACK)}};
    struct addrinfo only_ipv4 = {hints->ai_flags & ~AI_ADDRCONFIG, AF_INET, SOCK_STREAM};
    return ((lookup *)dlsym(RTLD_NEXT, "getaddrinfo"))(name, service, &only_ipv4, found);
}
"""

PROGRAM = """
    import os, sys, threading, warnings, redislock
    warnings.simplefilter("ignore", DeprecationWarning)  # about the fork with threads
    client = redislock.Client(f"redis://server.test.:{sys.argv[1]}", timeout=10)
    call = threading.Thread(target=lambda: print("parent", client.balance("nobody")))
    call.start()
    input()
    if os.fork() == 0:
        print("child", client.balance("nobody"))
        os._exit(0)
    os.wait()
    call.join()
"""


def answer_to(question):
    """Return a DNS message that has the address 127.0.0.1."""
    identifier, name_and_type = question[:2], question[12 : question.index(0, 12) + 5]
    one_answer = bytes.fromhex("8180 0001 0001 0000 0000")
    return identifier + one_answer + name_and_type + bytes.fromhex("c00c 0001 0001 00000000 0004 7f000001")


def test_child_does_not_use_the_resolvers_socket_of_its_parent(own_server, tmp_path):
    (tmp_path / "resolver.c").write_text(RESOLVER, encoding="ascii")
    programs.run_tool("cc", "-shared", "-fPIC", "-o", "resolver.so", "resolver.c", "-ldl", cwd=tmp_path)
    with socket.socket(type=socket.SOCK_DGRAM) as dns:
        dns.bind(("127.0.0.1", 0))
        dns.settimeout(30)
        variables = {"LD_PRELOAD": tmp_path / "resolver.so", "DNS_PORT": dns.getsockname()[1]}
        program = programs.start_python(PROGRAM, str(own_server.port), **variables)
        of_parent, parent = dns.recvfrom(512)
        print(file=program.stdin, flush=True)
        of_child, child = dns.recvfrom(512)
        dns.sendto(answer_to(of_child), child)
        dns.sendto(answer_to(of_parent), parent)
        output = programs.finish(program, None).stdout
    assert child != parent
    assert output.count("None") == 2
