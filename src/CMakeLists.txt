# Defines all targets except the tests. They must not be defined at the top level: in each new isolated environment of
# pip, scikit-build-core deletes the top-level folder CMakeFiles, which would contain their object files.
include(../cmake/hiredis.cmake)
include(../cmake/lua.cmake)
include(../cmake/layers.cmake)

# Each layer may use only layers that are listed above it.
redislock_layer(types)
redislock_layer(wire USES types)
redislock_layer(engine USES wire)
redislock_layer(accounts USES engine)
redislock_layer(coordination USES engine)
redislock_layer(locks USES engine)
redislock_layer(memory USES engine)
redislock_layer(relay USES engine)
redislock_layer(server_checks USES accounts)
redislock_layer(load USES accounts)

# Only wire can include hiredis and OpenSSL, and only memory can include Lua.
redislock_link_privately(wire redislock_hiredis)
redislock_link_privately(memory redislock_lua)

if(REDISLOCK_UNITY)
  redislock_unite(redislock_layers 2) # two, to use two cores
endif()
include(../cmake/client.cmake)
if(REDISLOCK_MODULE)
  include(../cmake/module.cmake)
endif()
