"""Host names whose addresses a test can change. Other processes resolve them through LD_PRELOAD."""

from shared.processes.programs import run_tool

# Reads the addresses of a name that ends with ".test" from the file with this name, see `HostNames.set`.
SOURCE = """
#define _GNU_SOURCE
#include <dlfcn.h>
#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
typedef int lookup(const char *, const char *, const struct addrinfo *, struct addrinfo **);
int getaddrinfo(const char *name, const char *service, const struct addrinfo *hints,
                struct addrinfo **found) {
    static _Atomic unsigned calls;
    lookup *real = (lookup *)dlsym(RTLD_NEXT, "getaddrinfo");
    const char *ending = name ? strrchr(name, '.') : NULL;
    if (!ending || strcmp(ending, ".test") || (hints && hints->ai_flags & AI_NUMERICHOST))
        return real(name, service, hints, found);
    char path[4096], addresses[16][16];
    snprintf(path, sizeof path, "%s/%s", getenv("HOST_NAMES_FOLDER"), name);
    FILE *file = fopen(path, "r");
    unsigned count = 0, rotates = 0, delay = 0;
    if (file && fscanf(file, "%u %u", &rotates, &delay) == 2) sleep(delay);
    unsigned first = rotates * calls++;
    while (file && count < 16 && fscanf(file, "%15s", addresses[count]) == 1) ++count;
    if (file) fclose(file);
    for (unsigned i = 0; i < count; ++i) {
        int code = real(addresses[(first + i) % count], service, hints, found);
        if (code) return code;
        while (*found) found = &(*found)->ai_next;
    }
    return count ? 0 : EAI_NONAME;
}
"""


def compile_resolver(folder):
    """Build the library for LD_PRELOAD, and return its path."""
    (folder / "resolver.c").write_text(SOURCE, encoding="ascii")
    run_tool("cc", "-shared", "-fPIC", "-o", "resolver.so", "resolver.c", "-ldl", cwd=folder)
    return folder / "resolver.so"


class HostNames:
    """The names that end with ".test"."""

    def __init__(self, resolver, folder):
        self._folder = folder
        self.variables = {"LD_PRELOAD": resolver, "HOST_NAMES_FOLDER": folder}
        """A program needs these environment variables to resolve the names."""

    def set(self, name, *addresses, rotates=True, delay=0):
        """Replace the addresses of a name. A lookup takes `delay` whole seconds.

        If the name `rotates`, each lookup changes the order of its addresses, as many DNS servers do.
        """
        draft = self._folder / f"{name}.new"
        draft.write_text(f"{rotates:d} {delay} {' '.join(addresses)}", encoding="ascii")
        draft.replace(self._folder / name)
