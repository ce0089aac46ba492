// The only file that includes hiredis's headers.
#pragma once

#include "wire/hiredis_names.h"
// After the macros that rename its symbols.
#include <hiredis/hiredis.h>
