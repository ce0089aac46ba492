# Builds and installs the extension module redislock._core and its type stubs.

find_package(Python REQUIRED COMPONENTS Interpreter OPTIONAL_COMPONENTS Development.Module)
if(NOT Python_Development.Module_FOUND)
  message(FATAL_ERROR "Python's headers are missing (Debian: python3-dev)")
endif()
# Ask the interpreter for pybind11's folder each time. A cached path may belong to an isolated build of pip, whose
# environment no longer exists.
execute_process(COMMAND "${Python_EXECUTABLE}" -m pybind11 --cmakedir
  OUTPUT_VARIABLE pybind11_cmakedir OUTPUT_STRIP_TRAILING_WHITESPACE ERROR_QUIET)
if(pybind11_cmakedir)
  set(pybind11_DIR "${pybind11_cmakedir}" CACHE PATH "" FORCE)
endif()
set(PYBIND11_FINDPYTHON ON)
set(CMAKE_INTERPROCEDURAL_OPTIMIZATION OFF) # otherwise pybind11 spends time on finding the flags for it
find_package(pybind11 3.1 CONFIG REQUIRED)

file(GLOB bindings CONFIGURE_DEPENDS "${in_src}/bindings/*.cpp")
if(NOT bindings)
  message(FATAL_ERROR "src/bindings has no sources; configure with -DREDISLOCK_MODULE=OFF")
endif()
# In a unity build, the last files are compiled first. The slowest ones, those of accounts, come first in the alphabet.
list(REVERSE bindings)
# NO_EXTRAS: no link-time optimization, and no stripping, which `install` does.
pybind11_add_module(redislock_core MODULE NO_EXTRAS ${bindings})
target_link_libraries(redislock_core PRIVATE
  redislock_load redislock_coordination redislock_locks redislock_memory redislock_relay redislock_server_checks
  redislock_settings)
# Isolated builds of pip install pybind11 in a new folder each time. A copy of its headers keeps its path and its time
# until their content changes, so the bindings are not compiled again.
set(pybind11_copy "${CMAKE_CURRENT_BINARY_DIR}/include")
redislock_escape_glob(in_pybind11 "${pybind11_INCLUDE_DIR}")
file(GLOB_RECURSE headers RELATIVE "${pybind11_INCLUDE_DIR}" "${in_pybind11}/pybind11/*.h")
foreach(header IN LISTS headers)
  configure_file("${pybind11_INCLUDE_DIR}/${header}" "${pybind11_copy}/${header}" COPYONLY)
endforeach()
set_target_properties(pybind11::pybind11_headers PROPERTIES INTERFACE_INCLUDE_DIRECTORIES "${pybind11_copy}")
# Makes the bindings compile again after an upgrade of Python, whose new headers can be older than the object files.
target_compile_definitions(redislock_core PRIVATE REDISLOCK_PYTHON="${Python_VERSION}")
# Compared to -O2, -O1 compiles these files 20 % faster, and a call on memory:// takes 1 % more instructions.
target_compile_options(redislock_core PRIVATE $<$<CONFIG:Release>:-O1>)
if(REDISLOCK_SANITIZE)
  target_compile_options(redislock_core PRIVATE -O0) # optimizing pybind11's templates would take minutes
endif()
if(REDISLOCK_UNITY)
  redislock_unite(redislock_core 2) # two, to use two cores
endif()
set_target_properties(redislock_core PROPERTIES OUTPUT_NAME _core
  LIBRARY_OUTPUT_DIRECTORY "${PROJECT_BINARY_DIR}/stage/redislock")
if(NOT APPLE)
  # Hide the symbols of static libraries, because other modules may load other versions into the same process.
  target_link_options(redislock_core PRIVATE -Wl,--exclude-libs,ALL)
endif()
# libc++ can bring its own library for unwinding the stack, while greenlet and glibc use that of GCC. If the two get mixed,
# Python crashes when a greenlet is killed. So link GCC's library first, if the system has it.
include(CheckCXXSymbolExists)
include(CheckLinkerFlag)
check_cxx_symbol_exists(_LIBCPP_VERSION version REDISLOCK_HAS_LIBCXX)
if(REDISLOCK_HAS_LIBCXX AND NOT APPLE)
  set(gcc_unwinder -Wl,--push-state,--no-as-needed,-lgcc_s,--pop-state)
  check_linker_flag(CXX ${gcc_unwinder} REDISLOCK_HAS_GCC_UNWINDER)
  if(REDISLOCK_HAS_GCC_UNWINDER)
    target_link_options(redislock_core PRIVATE ${gcc_unwinder})
  endif()
endif()
install(TARGETS redislock_core LIBRARY DESTINATION redislock COMPONENT redislock)

# Type checkers use stubs only if this file is in the same folder.
file(WRITE "${PROJECT_BINARY_DIR}/stage/redislock/py.typed" "")
install(FILES "${PROJECT_BINARY_DIR}/stage/redislock/py.typed" DESTINATION redislock)

# To write the stubs, the module must be imported.
if(CMAKE_CROSSCOMPILING)
  message(STATUS "redislock: no stubs, because a cross-compiled module cannot be imported")
elseif(REDISLOCK_SANITIZE)
  message(STATUS "redislock: no stubs, because a module with sanitizers cannot be imported here")
else()
  set(stub "${PROJECT_BINARY_DIR}/stubs/redislock/_core.pyi")
  set(program "${PROJECT_SOURCE_DIR}/cmake/make_stubs.py")
  # Depends on the object files of the bindings, not on the module: the module is linked again after every change
  # in the core, but only changes in the bindings can change the stubs.
  add_custom_command(OUTPUT "${stub}"
    COMMAND "${Python_EXECUTABLE}" -B "${program}"
      "${PROJECT_BINARY_DIR}/stage" "${PROJECT_BINARY_DIR}/stubs"
    DEPENDS $<TARGET_OBJECTS:redislock_core> "${program}"
    COMMENT "Writing the stubs of redislock._core" VERBATIM)
  add_custom_target(redislock_stubs ALL DEPENDS "${stub}")
  add_dependencies(redislock_stubs redislock_core)
  install(FILES "${stub}" DESTINATION redislock COMPONENT redislock)
endif()

# A list of the libraries for programs that look for known vulnerabilities (PEP 770). On Linux, auditwheel adds a list
# of the system packages whose libraries it copies into the wheel.
if(SKBUILD_METADATA_DIR)
  list(APPEND redislock_libraries "pybind:pybind11:${pybind11_VERSION}")
  list(TRANSFORM redislock_libraries REPLACE "(.+):(.+):(.+)"
    [[{"type": "library", "name": "\2", "version": "\3", "cpe": "cpe:2.3:a:\1:\2:\3:*:*:*:*:*:*:*"}]])
  list(JOIN redislock_libraries ",\n" components)
  file(WRITE "${PROJECT_BINARY_DIR}/redislock.cdx.json"
    "{\"bomFormat\": \"CycloneDX\", \"specVersion\": \"1.6\", \"components\": [\n${components}\n]}\n")
  install(FILES "${PROJECT_BINARY_DIR}/redislock.cdx.json" DESTINATION "${SKBUILD_METADATA_DIR}/sboms")
endif()
