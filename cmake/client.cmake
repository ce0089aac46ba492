# Defines the target redislock::client. It is built only if something links it, so it is not a part of the wheel.

add_library(redislock_client STATIC EXCLUDE_FROM_ALL "${PROJECT_SOURCE_DIR}/src/client/client.cpp")
add_library(redislock::client ALIAS redislock_client)
target_link_libraries(redislock_client PRIVATE redislock_accounts redislock_memory redislock_server_checks redislock_settings)
target_compile_features(redislock_client PUBLIC cxx_std_23)

# Users get copies of the public headers in a folder `redislock`. With src on their include path, names like
# types/error.hpp could collide with their own.
set(public "${PROJECT_BINARY_DIR}/public")
target_include_directories(redislock_client INTERFACE "${public}")
foreach(header client/client client/change_result accounts/account server_checks/health_report types/amount
    types/clock types/defaults types/error types/keys types/result types/status types/stream_keys)
  set(original "${PROJECT_SOURCE_DIR}/src/${header}.hpp")
  set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS "${original}")
  file(READ "${original}" text)
  string(REPLACE "#include \"" "#include \"redislock/" text "${text}")
  string(REPLACE "client/client" "client" copy "${header}")
  file(CONFIGURE OUTPUT "${public}/redislock/${copy}.hpp" @ONLY
    CONTENT "// Generated from src/${header}.hpp. Do not edit.\n@text@")
endforeach()
