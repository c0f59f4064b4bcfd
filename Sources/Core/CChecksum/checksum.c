#include "checksum.h"

#include <string.h>

#if defined(__x86_64__)

#include <nmmintrin.h>

static bool has_instructions(void) { return __builtin_cpu_supports("sse4.2"); }
#define WITH_INSTRUCTIONS __attribute__((target("sse4.2")))
#define ADD_8_BYTES(state, word) ((uint32_t)_mm_crc32_u64((state), (word)))
#define ADD_BYTE(state, byte) _mm_crc32_u8((state), (byte))

#elif defined(__aarch64__) && (defined(__ARM_FEATURE_CRC32) || defined(__linux__))

#if defined(__ARM_FEATURE_CRC32)
static bool has_instructions(void) { return true; }
#else
#include <sys/auxv.h>
// HWCAP_CRC32 of Linux's ABI for this architecture.
static bool has_instructions(void) { return (getauxval(AT_HWCAP) & (1 << 7)) != 0; }
#endif
#define WITH_INSTRUCTIONS __attribute__((target("crc")))
#define ADD_8_BYTES(state, word) __builtin_arm_crc32cd((state), (word))
#define ADD_BYTE(state, byte) __builtin_arm_crc32cb((state), (byte))

#endif

#if defined(WITH_INSTRUCTIONS)

// Both processors are little-endian where these instructions are used, as the checksum's bytes are.
WITH_INSTRUCTIONS static uint32_t add(uint32_t state, const uint8_t *bytes, size_t count) {
    for (; count >= 8; bytes += 8, count -= 8) {
        uint64_t word;
        memcpy(&word, bytes, sizeof word);
        state = ADD_8_BYTES(state, word);
    }
    for (; count > 0; bytes++, count--) state = ADD_BYTE(state, *bytes);
    return state;
}

bool checksum_add_crc32c(uint32_t *state, const void *bytes, size_t count) {
    if (!has_instructions()) return false;
    *state = add(*state, bytes, count);
    return true;
}

#else

bool checksum_add_crc32c(uint32_t *state, const void *bytes, size_t count) {
    (void)state, (void)bytes, (void)count;
    return false;
}

#endif
