# The fuzz targets. The other presets run them with their seeds (test_seeds.cpp). The preset `fuzz` links each with
# libFuzzer, as the program fuzz_<target>.
add_library(redislock_fuzz STATIC EXCLUDE_FROM_ALL targets.cpp)
target_link_libraries(redislock_fuzz PUBLIC redislock_settings
  PRIVATE redislock_accounts redislock_coordination redislock_locks redislock_memory redislock_hiredis)
target_include_directories(redislock_fuzz PUBLIC ..)
target_compile_definitions(redislock_fuzz INTERFACE REDISLOCK_SEEDS="${CMAKE_CURRENT_SOURCE_DIR}/seeds")

if(REDISLOCK_SANITIZE MATCHES "fuzzer")
  if(TARGET redislock_lua_static)
    # Lua converts each number to int to see whether it is an index. Only clang has this check by default.
    target_compile_options(redislock_lua_static PRIVATE -fno-sanitize=float-cast-overflow)
  endif()
  foreach(target urls replies topologies records)
    add_executable(fuzz_${target} main.cpp)
    target_compile_definitions(fuzz_${target} PRIVATE REDISLOCK_FUZZ_TARGET=${target})
    target_link_libraries(fuzz_${target} PRIVATE redislock_fuzz)
    target_link_options(fuzz_${target} PRIVATE -fsanitize=fuzzer)
    # libFuzzer adds new inputs to the first folder.
    file(MAKE_DIRECTORY "${CMAKE_CURRENT_BINARY_DIR}/corpus/${target}")
    add_test(NAME fuzz_${target} COMMAND fuzz_${target} -max_total_time=20 -timeout=60 -verbosity=0 -print_final_stats=1
      corpus/${target} "${CMAKE_CURRENT_SOURCE_DIR}/seeds/${target}")
  endforeach()
endif()
