// Includes Lua's headers. The bundled Lua is compiled as C++ in a namespace (cmake/lua.cmake). The functions
// of a system library have C linkage.
#pragma once

// NOLINTBEGIN(modernize-deprecated-headers): Lua includes these, and they must stay outside of the namespace
#include <limits.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
// NOLINTEND(modernize-deprecated-headers)

#ifdef REDISLOCK_SYSTEM_LUA
extern "C" {
#else
inline namespace redislock_lua {
#endif
#include <lauxlib.h>
#include <lua.h>
#include <lualib.h>
}
