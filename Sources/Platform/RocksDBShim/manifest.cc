#include "manifest.h"

#include <cstdint>
#include <cstring>
#include <vector>

namespace {

/// The file has blocks of fragments. A fragment's header holds a checksum, a length and a kind.
constexpr size_t block_bytes = 32768, header_bytes = 7;
enum Kind { padding = 0, whole = 1, first = 2, last = 4 };

struct Fragment {
    size_t start, end;
    int kind;
};

/// CRC-32C, bit by bit: it is needed for a few records at a start.
uint32_t crc32c(uint32_t crc, unsigned char byte) {
    crc ^= byte;
    for (int bit = 0; bit < 8; bit++) crc = (crc >> 1) ^ (crc & 1 ? 0x82F63B78u : 0);
    return crc;
}

/// RocksDB masks the checksums in its logs: rotated, plus a constant.
constexpr uint32_t mask = 0xA282EAD8u;

uint32_t load_checksum(const char *header) {
    uint32_t stored;
    memcpy(&stored, header, sizeof stored);
    stored -= mask;
    return stored >> 17 | stored << 15;
}

void store_checksum(char *header, uint32_t crc) {
    const uint32_t stored = (crc >> 15 | crc << 17) + mask;
    memcpy(header, &stored, sizeof stored);
}

size_t end_of_block(const std::string &manifest, size_t at) {
    return std::min(at - at % block_bytes + block_bytes, manifest.size());
}

/// Visits the fragments in order. Returns the offset of the first header that is zeros or has an impossible
/// length, or `npos`.
template <typename Visit>
size_t walk(const std::string &manifest, Visit visit) {
    for (size_t at = 0; at < manifest.size();) {
        const size_t limit = end_of_block(manifest, at), start = at + header_bytes;
        if (start > limit) {
            at = limit;
            continue;
        }
        const size_t count = uint8_t(manifest[at + 4]) | uint8_t(manifest[at + 5]) << 8;
        if ((count == 0 && manifest[at + 6] == padding) || start + count > limit) return at;
        visit(Fragment{start, start + count, manifest[at + 6]});
        at = start + count;
    }
    return std::string::npos;
}

/// Returns the offsets of the types of the tables' first and last keys in one record, a `VersionEdit`.
std::vector<size_t> find_key_types(const std::string &edit) {
    enum Tag { comparator = 1, deleted_file = 6, new_file = 103, ignorable = 1 << 13, last_field = 1 };
    std::vector<size_t> offsets;
    size_t at = 0;
    const auto number = [&] {
        uint64_t value = 0;
        for (int shift = 0; shift < 64 && at < edit.size(); shift += 7) {
            value |= uint64_t(edit[at] & 0x7F) << shift;
            if (!(edit[at++] & 0x80)) break;
        }
        return value;
    };
    const auto skip_bytes = [&] {
        const uint64_t length = number();
        const size_t count = std::min<uint64_t>(length, edit.size() - at);
        at += count;
        return count;
    };
    while (at < edit.size()) {
        const uint64_t tag = number();
        if (tag == new_file) {
            number(), number(), number();  // Level, file number and size.
            for (int key = 0; key < 2; ++key) {
                if (skip_bytes() >= 8) offsets.push_back(at - 8);
            }
            number(), number();  // Sequence numbers.
            while (at < edit.size() && number() != last_field) skip_bytes();
        } else if (tag == comparator || (tag & ignorable)) {
            skip_bytes();
        } else {
            // With the store's options, every other field is a number.
            number();
            if (tag == deleted_file) number();
        }
    }
    return offsets;
}

/// Changes a byte of the record in these fragments. A CRC is linear, so the checksum changes by that of the
/// difference, whether it was right or not.
void replace_byte(std::string &manifest, const std::vector<Fragment> &record, size_t offset, char byte) {
    auto fragment = record.begin();
    for (; offset >= fragment->end - fragment->start; ++fragment) offset -= fragment->end - fragment->start;
    size_t at = fragment->start + offset;
    uint32_t difference = crc32c(0, std::exchange(manifest[at], byte) ^ byte);
    while (++at < fragment->end) difference = crc32c(difference, 0);
    char *header = &manifest[fragment->start - header_bytes];
    store_checksum(header, load_checksum(header) ^ difference);
}

}  // namespace

bool has_hidden_damage(const std::string &manifest) {
    const size_t at = walk(manifest, [](Fragment) {});
    if (at == std::string::npos) return false;
    if (manifest[at + 4] == 0 && manifest[at + 5] == 0) {
        return manifest.find_first_not_of('\0', at) != std::string::npos;
    }
    // If the checksum is that of some of the bytes behind the header, the record is whole and its length is damaged.
    uint32_t crc = crc32c(0xFFFFFFFFu, manifest[at + 6]);
    for (size_t i = at + header_bytes; i < end_of_block(manifest, at); i++) {
        crc = crc32c(crc, manifest[i]);
        if (~crc == load_checksum(&manifest[at])) return true;
    }
    return false;
}

void replace_unknown_key_types(std::string &manifest) {
    // Both sort before a value or a deletion with the same key and sequence number.
    constexpr char max_valid = 0x1A, range_deletion = 0x0F;
    std::vector<Fragment> record;
    walk(manifest, [&](Fragment fragment) {
        if (fragment.kind == whole || fragment.kind == first) record.clear();
        record.push_back(fragment);
        if (fragment.kind != whole && fragment.kind != last) return;
        std::string edit;
        for (const Fragment &part : record) edit.append(manifest, part.start, part.end - part.start);
        for (const size_t offset : find_key_types(edit)) {
            if (edit[offset] == max_valid) replace_byte(manifest, record, offset, range_deletion);
        }
        record.clear();
    });
}
