import COpenSSL
import Primitives
import Synchronization

/// AES-256-GCM (NIST SP 800-38D) under one key, with a counter as the nonce. Concurrent calls take turns.
package final class AESGCM: Sendable {
    package static let tagBytes = 16

    /// Used only under `lock`.
    private nonisolated(unsafe) let context: OpaquePointer
    private let lock = Mutex(())

    /// - Parameter key: 32 bytes.
    package init(key: Bytes) throws(CryptoError) {
        precondition(key.count == 32, "a key of \(key.count) bytes")
        guard let context = EVP_CIPHER_CTX_new() else { throw CryptoError("AES-256-GCM") }
        guard EVP_CipherInit_ex(context, EVP_aes_256_gcm(), nil, key, nil, 1) == 1 else {
            EVP_CIPHER_CTX_free(context)
            throw CryptoError("AES-256-GCM")
        }
        self.context = context
    }

    deinit { EVP_CIPHER_CTX_free(context) }

    /// Returns `prefix`, the ciphertext and its tag. A counter must never be used twice under one key.
    package func seal(
        _ text: Bytes, counter: UInt32, associated: Bytes = [], prefix: Bytes = []
    ) throws(CryptoError) -> Bytes {
        var output = Bytes(repeating: 0, count: prefix.count + text.count + Self.tagBytes)
        output.replaceSubrange(..<prefix.count, with: prefix)
        let isSealed = lock.withLock { _ in
            output.withUnsafeMutableBufferPointer { buffer in
                guard let start = buffer.baseAddress?.advanced(by: prefix.count) else {
                    return false
                }
                return begin(counter, associated, encrypts: true) && update(text[...], into: start)
                    && finish()
                    && EVP_CIPHER_CTX_ctrl(
                        context, EVP_CTRL_AEAD_GET_TAG, Int32(Self.tagBytes), start + text.count)
                        == 1
            }
        }
        guard isSealed else { throw CryptoError("AES-256-GCM") }
        return output
    }

    /// - Parameter sealed: the ciphertext and its tag.
    /// - Returns: nil if they are not authentic.
    package func open(_ sealed: ArraySlice<UInt8>, counter: UInt32, associated: Bytes = [])
        -> Bytes?
    {
        var bytes = Bytes(sealed)
        return open(inPlace: &bytes, counter: counter, associated: associated) ? bytes : nil
    }

    /// Replaces the ciphertext and its tag with the clear text.
    ///
    /// - Returns: false if they are not authentic. The bytes must then be discarded.
    package func open(inPlace bytes: inout Bytes, counter: UInt32, associated: Bytes = []) -> Bool {
        guard bytes.count >= Self.tagBytes else { return false }
        var tag = Bytes(bytes.suffix(Self.tagBytes))
        bytes.removeLast(Self.tagBytes)
        let isAuthentic = lock.withLock { _ in
            begin(counter, associated, encrypts: false)
                && bytes.withUnsafeMutableBufferPointer { text in
                    var count: Int32 = 0
                    return text.isEmpty
                        || EVP_CipherUpdate(
                            context, text.baseAddress, &count, text.baseAddress, Int32(text.count))
                            == 1
                }
                && EVP_CIPHER_CTX_ctrl(context, EVP_CTRL_AEAD_SET_TAG, Int32(Self.tagBytes), &tag)
                    == 1
                && finish()
        }
        if !isAuthentic { ERR_clear_error() }
        return isAuthentic
    }

    /// The nonce is eight zero bytes and the big-endian counter.
    private func begin(_ counter: UInt32, _ associated: Bytes, encrypts: Bool) -> Bool {
        let nonce = (UInt32(0), UInt32(0), counter.bigEndian)
        return withUnsafeBytes(of: nonce) { raw in
            let start = raw.baseAddress?.assumingMemoryBound(to: UInt8.self)
            return EVP_CipherInit_ex(context, nil, nil, nil, start, encrypts ? 1 : 0) == 1
        } && update(associated[...], into: nil)
    }

    /// - Parameter output: nil for associated data.
    private func update(_ input: ArraySlice<UInt8>, into output: UnsafeMutablePointer<UInt8>?)
        -> Bool
    {
        input.withUnsafeBufferPointer { buffer in
            var written: Int32 = 0
            return buffer.isEmpty
                || EVP_CipherUpdate(
                    context, output, &written, buffer.baseAddress, Int32(buffer.count)) == 1
        }
    }

    /// GCM writes nothing here.
    private func finish() -> Bool {
        var (unused, written) = (UInt8(0), Int32(0))
        return EVP_CipherFinal_ex(context, &unused, &written) == 1
    }
}
