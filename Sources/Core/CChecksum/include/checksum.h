// CRC-32C by the processor's own instructions, which Swift does not reach. `CRC32C` in `Primitives` is
// the only caller, and counts by tables where there are none.
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

/// Adds bytes to the running state of a checksum.
///
/// Returns false, and leaves the state as it was, on a processor without such instructions.
bool checksum_add_crc32c(uint32_t *state, const void *bytes, size_t count);

#ifdef __cplusplus
}
#endif
