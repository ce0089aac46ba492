# Defines the target redislock_lua: Lua 5.1, the version of Redis, for scripts on memory://.
#
# By default, Lua 5.1.5 is built from source (third_party.cmake). It is compiled as C++, so that Lua errors
# are exceptions and destructors run. Packagers can set REDISLOCK_SYSTEM_LUA=ON.

add_library(redislock_lua INTERFACE)

if(REDISLOCK_SYSTEM_LUA)
  find_package(PkgConfig REQUIRED)
  pkg_search_module(lua51 REQUIRED IMPORTED_TARGET lua5.1 lua-5.1 lua51)
  target_link_libraries(redislock_lua INTERFACE PkgConfig::lua51)
  target_compile_definitions(redislock_lua INTERFACE REDISLOCK_SYSTEM_LUA=1)
  message(STATUS "redislock: Lua ${lua51_VERSION} of the system")
else()
  set(source "${REDISLOCK_THIRD_PARTY}/lua")
  # The core and the libraries that scripts may use: base, string, table and math, but not io and os.
  set(lua_sources lapi lauxlib lbaselib lcode ldebug ldo ldump lfunc lgc llex lmathlib lmem lobject
    lopcodes lparser lstate lstring lstrlib ltable ltablib ltm lundump lvm lzio)
  list(TRANSFORM lua_sources PREPEND "${source}/")
  list(TRANSFORM lua_sources APPEND ".c")
  set_source_files_properties(${lua_sources} PROPERTIES LANGUAGE CXX)
  add_library(redislock_lua_static STATIC ${lua_sources})
  target_compile_options(redislock_lua_static PRIVATE -w)
  # Lua gets a namespace, because a program may link another version, too. The standard headers that it uses must be
  # included before the namespace begins. Lua uses the keyword `register`, which C++17 removed.
  string(REGEX REPLACE "([a-z]+) ?" "#include <\\1.h>\n" standard_headers
    "ctype errno limits locale math setjmp stdarg stddef stdio stdlib string")
  set_target_properties(redislock_lua_static PROPERTIES CXX_STANDARD 14
    UNITY_BUILD ON UNITY_BUILD_BATCH_SIZE 0
    UNITY_BUILD_CODE_BEFORE_INCLUDE "${standard_headers}inline namespace redislock_lua {"
    UNITY_BUILD_CODE_AFTER_INCLUDE "}")
  target_include_directories(redislock_lua SYSTEM INTERFACE "${source}")
  target_link_libraries(redislock_lua INTERFACE redislock_lua_static)
  list(APPEND redislock_libraries lua:lua:5.1.5)
endif()
