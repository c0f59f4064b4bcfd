// Fuzzes the shim's reader of RocksDB's MANIFEST, as a file and as one record in a file (docs/internals/fuzzing.md).
#include <cstdint>
#include <cstdlib>

#include "manifest.h"

namespace {

constexpr size_t block_bytes = 32768, header_bytes = 7;

void require(bool condition) {
    if (!condition) abort();
}

/// Appends a record as RocksDB's `log::Writer` does.
void append(std::string &file, const std::string &record) {
    static const auto table = [] {
        std::vector<uint32_t> entries;
        for (uint32_t byte = 0; byte < 256; byte++) {
            uint32_t crc = byte;
            for (int bit = 0; bit < 8; bit++) crc = crc & 1 ? crc >> 1 ^ 0x82F63B78u : crc >> 1;
            entries.push_back(crc);
        }
        return entries;
    }();
    size_t at = 0;
    for (bool is_first = true; is_first || at < record.size(); is_first = false) {
        const size_t left = block_bytes - file.size() % block_bytes;
        if (left < header_bytes) file.append(left, '\0');
        const size_t count = std::min(record.size() - at, block_bytes - file.size() % block_bytes - header_bytes);
        const bool is_last = at + count == record.size();
        const std::string summed = char(is_first ? (is_last ? 1 : 2) : (is_last ? 4 : 3)) + record.substr(at, count);
        uint32_t crc = ~0u;
        for (const unsigned char byte : summed) crc = table[(crc ^ byte) & 0xFF] ^ crc >> 8;
        crc = (~crc >> 15 | ~crc << 17) + 0xA282EAD8u;
        file.append(reinterpret_cast<const char *>(&crc), sizeof crc);
        file += {char(count), char(count >> 8)};
        file += summed;
        at += count;
    }
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    const std::string input(data, data + size);
    std::string once = input;
    replace_unknown_key_types(once);
    std::string twice = once;
    replace_unknown_key_types(twice);
    require(once.size() == size && twice == once && has_hidden_damage(once) == has_hidden_damage(input));

    // In one fragment, only the types of keys change.
    std::string alone;
    append(alone, input);
    replace_unknown_key_types(alone);
    const std::string edit = alone.substr(header_bytes);
    for (size_t at = 0; at < size; at++) require(edit[at] == input[at] || (input[at] == 0x1A && edit[at] == 0x0F));

    // Wherever a block ends, the result is what RocksDB would write for the changed record.
    std::string file;
    append(file, std::string(block_bytes - header_bytes - (size ? data[size - 1] : 0), 1));
    std::string expected = file;
    const size_t start = file.size();
    append(file, input);
    append(expected, edit);
    replace_unknown_key_types(file);
    require(file == expected && !has_hidden_damage(file));

    // A write that was cut short is no damage, but a zeroed header before other bytes is.
    require(!has_hidden_damage(file.substr(0, (start + file.size()) / 2)));
    require(has_hidden_damage(file.replace(0, header_bytes, header_bytes, '\0')));
    return 0;
}
