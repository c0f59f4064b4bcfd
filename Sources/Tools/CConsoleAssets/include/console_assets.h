#ifndef CONSOLE_ASSETS_H
#define CONSOLE_ASSETS_H

#include <stddef.h>

/// A file of the web console. All pointers are to constants.
typedef struct {
    const char *name;
    const char *content_type;
    const unsigned char *bytes;
    size_t size;
} console_asset;

size_t console_asset_count(void);

/// `index` is below `console_asset_count()`.
console_asset console_asset_at(size_t index);

#endif
