# Runs at build time (cmake -P) and writes HEADER. It contains each script in FOLDER/scripts and FOLDER/strategies
# as a constant of type redislock::engine::script, with the name of the file and the SHA-1 that EVALSHA needs, and
# `all` points to these constants. A line "-- include PATH" is replaced with the file FOLDER/PATH.lua, unless the
# script has it already. Always quote variables that contain a script: otherwise CMake interprets semicolons, brackets
# and backslashes.

cmake_minimum_required(VERSION 4.4) # a script does not inherit the policies of the project
include("${CMAKE_CURRENT_LIST_DIR}/glob.cmake")
redislock_escape_glob(in_folder "${FOLDER}")
file(GLOB paths "${in_folder}/scripts/*.lua" "${in_folder}/strategies/*.lua") # sorted
set(header "// Generated from the Lua files of src/${LAYER} by cmake/embed_lua.cmake. Do not edit.
#pragma once

#include <array>
#include <string_view>

#include \"engine/loop/script.hpp\"

namespace redislock::${LAYER}::scripts {

// Without the suffix sv, the compiler needs seconds to count the characters of the scripts.
using namespace std::string_view_literals;
")

set(addresses "")
foreach(path IN LISTS paths)
  cmake_path(GET path STEM name)
  if(NOT name MATCHES "^[a-z_][a-z0-9_]*$")
    message(FATAL_ERROR "${path}: the file name must be in snake_case, as it becomes a C++ name")
  endif()
  file(READ "${path}" body)
  file(SHA1 "${path}" sha1)
  string(SHA1 read_sha1 "${body}")
  if(NOT sha1 STREQUAL read_sha1)
    message(FATAL_ERROR "${path}: contains bytes that cannot be embedded, e.g. a NUL")
  endif()
  set(included "")
  while(body MATCHES "-- include ([a-z_/]+)\n")
    set(part "")
    if(NOT CMAKE_MATCH_1 IN_LIST included)
      list(APPEND included "${CMAKE_MATCH_1}")
      file(READ "${FOLDER}/${CMAKE_MATCH_1}.lua" part)
    endif()
    string(FIND "${body}" "${CMAKE_MATCH_0}" start)
    string(LENGTH "${CMAKE_MATCH_0}" length)
    math(EXPR end "${start} + ${length}")
    string(SUBSTRING "${body}" 0 ${start} before)
    string(SUBSTRING "${body}" ${end} -1 after)
    set(body "${before}${part}${after}")
  endwhile()
  string(FIND "${body}" ")lua\"" end)
  if(NOT end EQUAL -1)
    message(FATAL_ERROR "${path}: must not contain )lua\"")
  endif()
  string(SHA1 sha1 "${body}")
  string(APPEND header "
inline constexpr ::redislock::engine::script ${name}{
    \"${name}\",
    \"${sha1}\",
    R\"lua(${body})lua\"sv};
")
  list(APPEND addresses "&${name}")
endforeach()
list(JOIN addresses ", " addresses)
string(APPEND header "
inline constexpr std::array all{${addresses}};

}  // namespace redislock::${LAYER}::scripts
")
# An unchanged header keeps its time, so that nothing is compiled again.
file(CONFIGURE OUTPUT "${HEADER}" @ONLY CONTENT "@header@")
