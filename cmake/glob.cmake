# Sets `variable` to a pattern for file(GLOB) that matches only `path`. Without this, a folder such as "work [old]" would
# be read as a pattern.
function(redislock_escape_glob variable path)
  string(REGEX REPLACE "[][*?]" "[\\0]" pattern "${path}")
  set(${variable} "${pattern}" PARENT_SCOPE)
endfunction()
