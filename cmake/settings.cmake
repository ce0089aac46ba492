# Compiler settings, and the interface target redislock_settings, which all targets of redislock link.

set(CMAKE_CXX_STANDARD 23)
set(CMAKE_CXX_STANDARD_REQUIRED ON)
set(CMAKE_CXX_EXTENSIONS OFF)
set(CMAKE_CXX_SCAN_FOR_MODULES OFF) # there are none, and the scan would defeat ccache and unity builds
set(CMAKE_POSITION_INDEPENDENT_CODE ON) # everything is linked into one shared module
set(CMAKE_C_VISIBILITY_PRESET hidden)
set(CMAKE_CXX_VISIBILITY_PRESET hidden)
set(CMAKE_VISIBILITY_INLINES_HIDDEN ON)
set(CMAKE_CXX_FLAGS_RELEASE "-O2 -DNDEBUG")
set(CMAKE_C_FLAGS_RELEASE "-O2 -DNDEBUG")
# The presets with sanitizers use this build type. -Og makes their tests fast enough, and compiles much faster than -O1.
# Assertions stay enabled.
set(CMAKE_CXX_FLAGS_RELWITHDEBINFO "-Og -g")
set(CMAKE_C_FLAGS_RELWITHDEBINFO "-Og -g")

# An old compiler accepts the option for C++23, and would fail only minutes later, with a long list of errors.
include(CheckCXXSymbolExists)
check_cxx_symbol_exists(__cpp_lib_ranges_contains version REDISLOCK_HAS_CXX23_LIBRARY)
if(NOT REDISLOCK_HAS_CXX23_LIBRARY)
  message(FATAL_ERROR "redislock needs GCC 16 or newer, but the C++ library of ${CMAKE_CXX_COMPILER} "
    "(${CMAKE_CXX_COMPILER_VERSION}) lacks parts of C++23. Install a newer compiler (see \"What a build needs\" in "
    "docs/how-to/environments.md), delete the folder `build`, and try again.")
endif()

# With C++23's longer lifetimes in the range of a `for` loop, GCC 16.2 destroys temporaries that `&&`, `||` or `?:` have
# never created. This is an option of the folder, not of a target, so that it cannot reach a project that links
# redislock::client: its loops may rely on these lifetimes. The preset `tidy` sets the result of the check to OFF, because
# clang-tidy refuses the option.
include(CheckCompilerFlag)
check_compiler_flag(CXX -fno-range-for-ext-temps REDISLOCK_HAS_NO_RANGE_FOR_EXT_TEMPS)
if(REDISLOCK_HAS_NO_RANGE_FOR_EXT_TEMPS)
  add_compile_options($<$<COMPILE_LANGUAGE:CXX>:-fno-range-for-ext-temps>)
endif()

set(THREADS_PREFER_PTHREAD_FLAG ON)
find_package(Threads REQUIRED)

# Use ccache if it is installed. Wheels (REDISLOCK_UNITY) are compiled only once, so it would not help there.
if(NOT REDISLOCK_UNITY AND NOT DEFINED CMAKE_CXX_COMPILER_LAUNCHER AND NOT DEFINED ENV{CMAKE_CXX_COMPILER_LAUNCHER})
  find_program(REDISLOCK_CCACHE ccache)
  if(REDISLOCK_CCACHE)
    set(CMAKE_C_COMPILER_LAUNCHER "${REDISLOCK_CCACHE}")
    set(CMAKE_CXX_COMPILER_LAUNCHER "${REDISLOCK_CCACHE}")
  endif()
endif()

if(PROJECT_IS_TOP_LEVEL) # these would also change a project that has added this one
  set(CMAKE_EXPORT_COMPILE_COMMANDS ON)
  if(NOT CMAKE_BUILD_TYPE)
    set(CMAKE_BUILD_TYPE Release CACHE STRING "" FORCE)
  endif()
endif()

# Limit the number of compilers that Ninja runs at a time, because each needs up to 1 GB of memory. On two cores, a limit
# also saves time. Without it, Ninja would compile three of a wheel's four large files (see REDISLOCK_UNITY) together, and
# the last one would leave a core idle.
if(PROJECT_IS_TOP_LEVEL AND NOT CMAKE_JOB_POOLS) # keep the pools of the user, or of another project
  include(ProcessorCount)
  ProcessorCount(cores)
  cmake_host_system_information(RESULT megabytes QUERY TOTAL_PHYSICAL_MEMORY)
  set_property(GLOBAL APPEND PROPERTY JOB_POOLS one_compiler=1 two_compilers=2)
  if(megabytes LESS 2500)
    set(CMAKE_JOB_POOL_COMPILE one_compiler)
  elseif(megabytes LESS 5000 OR cores EQUAL 2)
    set(CMAKE_JOB_POOL_COMPILE two_compilers)
  endif()
endif()

# Apply sanitizers to all libraries, including hiredis. -g1: reports need functions and lines, but no variables, which
# make compiling a fifth slower.
if(REDISLOCK_SANITIZE)
  add_compile_options(-fsanitize=${REDISLOCK_SANITIZE} -fno-sanitize-recover=all
    -fno-omit-frame-pointer -g1)
  add_link_options(-fsanitize=${REDISLOCK_SANITIZE})
  if(REDISLOCK_SANITIZE MATCHES "thread")
    # Avoids false reports. By default, the dynamic loader allocates and frees the thread-local variables of a
    # module that is loaded at run time. ThreadSanitizer does not notice that, and reports a race if the
    # memory is used again.
    add_compile_options(-ftls-model=initial-exec)
  endif()
endif()

add_library(redislock_settings INTERFACE)
target_include_directories(redislock_settings INTERFACE
  "${PROJECT_SOURCE_DIR}/src" "${PROJECT_BINARY_DIR}/generated")
target_compile_definitions(redislock_settings INTERFACE
  REDISLOCK_VERSION="${PROJECT_VERSION}"
  REDISLOCK_COMPILER="${CMAKE_CXX_COMPILER_ID} ${CMAKE_CXX_COMPILER_VERSION}")
target_link_libraries(redislock_settings INTERFACE Threads::Threads)

if(REDISLOCK_SANITIZE MATCHES "address" AND CMAKE_CXX_COMPILER_ID STREQUAL "GNU")
  # The same checks, but as calls of functions instead of inline code, which is quicker to compile.
  target_compile_options(redislock_settings INTERFACE
    --param=asan-instrumentation-with-call-threshold=0 --param=use-after-scope-direct-emission-threshold=0)
endif()

if(REDISLOCK_TESTS) # the code checks its invariants
  target_compile_definitions(redislock_settings INTERFACE REDISLOCK_CHECKS)
endif()

if(REDISLOCK_DEVELOPER)
  target_compile_options(redislock_settings INTERFACE
    -Wall -Wextra -Wconversion -Wshadow -Werror)
  target_compile_definitions(redislock_settings INTERFACE $<$<NOT:$<CONFIG:Release>>:_GLIBCXX_ASSERTIONS>)
endif()
