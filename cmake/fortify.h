// Enables the C library's checks of buffer sizes. hardening.cmake includes it before each source file, because only
// the preprocessor knows all flags: the checks need optimization, and the toolchain may have chosen a level already.
#if defined(__OPTIMIZE__) && !defined(_FORTIFY_SOURCE) && !defined(__SANITIZE_ADDRESS__) && !defined(__SANITIZE_THREAD__)
#define _FORTIFY_SOURCE 2
#endif
