# Adds the program own_libraries to examples/cpp, so that both use one build of redislock. The step `cpp_example` of
# .ci/run passes this file as CMAKE_PROJECT_withdraw_INCLUDE.
find_package(PkgConfig REQUIRED)
pkg_check_modules(own_hiredis REQUIRED IMPORTED_TARGET hiredis)
pkg_check_modules(own_lua REQUIRED IMPORTED_TARGET lua5.4)
include_directories(${own_lua_INCLUDE_DIRS}) # subdirectories inherit this, but redislock must not use these headers

add_executable(own_libraries "${CMAKE_CURRENT_LIST_DIR}/main.cpp")
target_link_libraries(own_libraries PRIVATE redislock::client PkgConfig::own_hiredis PkgConfig::own_lua)
