#include "file_cipher.h"

#include <openssl/crypto.h>
#include <openssl/err.h>
#include <openssl/evp.h>

#include <algorithm>
#include <memory>

using rocksdb::IOStatus;
using rocksdb::Slice;

namespace {

/// The last byte is the format version.
const Slice magic("SPINEENC\x01", 9);

/// Fetched once, because a fetch costs as much as encrypting several kilobytes.
const EVP_CIPHER *algorithm() {
    static const EVP_CIPHER *const cipher = EVP_CIPHER_fetch(nullptr, "AES-256-CTR", nullptr);
    return cipher;
}

const uint8_t *label_of(const Slice &header) {
    return reinterpret_cast<const uint8_t *>(header.data()) + magic.size();
}

}  // namespace

FileCipher::~FileCipher() { OPENSSL_cleanse(key_, sizeof key_); }

bool FileCipher::is_available() { return algorithm() != nullptr; }

bool FileCipher::is_header(const Slice &start) { return start.starts_with(magic); }

bool FileCipher::is_current(const rocksdb_shim_keys &keys, const Slice &start) {
    return is_header(start) && start.size() >= header_bytes
        && keys.is_current(keys.context, label_of(start));
}

IOStatus FileCipher::create(const rocksdb_shim_keys &keys, std::string *header) {
    *header = magic.ToString();
    header->resize(header_bytes);
    auto *label = reinterpret_cast<uint8_t *>(header->data()) + magic.size();
    if (!keys.make(keys.context, label, key_)) {
        return IOStatus::IOError("libcrypto failed to generate a file key");
    }
    is_encrypted_ = true;
    return IOStatus::OK();
}

IOStatus FileCipher::open(
    const rocksdb_shim_keys &keys, const Slice &start, const std::string &path) {
    if (!is_header(start)) return IOStatus::OK();
    if (start.size() < header_bytes || !keys.find(keys.context, label_of(start), key_)) {
        return IOStatus::Corruption(
            path, "the encryption header is damaged, or names a key that this directory lacks");
    }
    is_encrypted_ = true;
    return IOStatus::OK();
}

IOStatus FileCipher::apply(uint64_t offset, const char *input, char *output, size_t count) const {
    constexpr size_t block_bytes = 16;
    uint8_t counter[block_bytes] = {};
    const uint64_t block = offset / block_bytes;
    for (size_t i = 0; i < 8; i++) counter[block_bytes - 1 - i] = uint8_t(block >> (8 * i));

    const std::unique_ptr<EVP_CIPHER_CTX, decltype(&EVP_CIPHER_CTX_free)> context(
        EVP_CIPHER_CTX_new(), EVP_CIPHER_CTX_free);
    uint8_t skipped[block_bytes] = {};
    int written = 0;
    bool is_ok = context
        && EVP_EncryptInit_ex(context.get(), algorithm(), nullptr, key_, counter) == 1
        && EVP_EncryptUpdate(context.get(), skipped, &written, skipped, offset % block_bytes) == 1;
    for (size_t done = 0; is_ok && done < count; done += written) {
        const int piece = int(std::min<size_t>(count - done, 1 << 30));
        const auto *from = reinterpret_cast<const uint8_t *>(input) + done;
        auto *to = reinterpret_cast<uint8_t *>(output) + done;
        is_ok = EVP_EncryptUpdate(context.get(), to, &written, from, piece) == 1 && written == piece;
    }
    if (is_ok) return IOStatus::OK();
    ERR_clear_error();
    return IOStatus::IOError("AES-256-CTR failed in libcrypto");
}

/// By default libcrypto frees its state in `exit`, and a thread that ends meanwhile crashes on it
/// (OPENSSL_init_crypto(3)). This must precede every other use of the library, and both programs link this file.
__attribute__((constructor)) static void keep_libcrypto_at_exit() {
    OPENSSL_init_crypto(OPENSSL_INIT_NO_ATEXIT, nullptr);
}
