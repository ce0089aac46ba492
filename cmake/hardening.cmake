# Makes memory errors harder to exploit, with those flags that the compiler and the linker support. They apply to all
# targets of redislock, also to hiredis and Lua, but not to a project that has added this one.
include(CheckCompilerFlag)
include(CheckLinkerFlag)

foreach(language C CXX)
  # With -Werror, because some compilers only warn that they ignore a flag.
  check_compiler_flag(${language} "-Werror -fstack-protector-strong" REDISLOCK_${language}_HAS_STACK_PROTECTOR)
  if(REDISLOCK_${language}_HAS_STACK_PROTECTOR)
    add_compile_options($<$<COMPILE_LANGUAGE:${language}>:-fstack-protector-strong>)
  endif()
endforeach()

add_compile_options("SHELL:-include \"${CMAKE_CURRENT_LIST_DIR}/fortify.h\"")

# Full RELRO: the addresses of imported functions are read-only after loading.
check_linker_flag(CXX -Wl,-z,relro,-z,now REDISLOCK_HAS_RELRO)
if(REDISLOCK_HAS_RELRO)
  add_link_options(-Wl,-z,relro,-z,now)
endif()
