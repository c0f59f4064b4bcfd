import COpenSSL
import Primitives

/// ChaCha20-Poly1305 (RFC 8439) under one key, without associated data. For one thread at a time.
package final class ChaChaPoly {
    package static let tagBytes = 16

    private let context: OpaquePointer

    /// - Parameter key: 32 bytes.
    package init(key: Bytes) throws(CryptoError) {
        precondition(key.count == 32, "a key of \(key.count) bytes")
        guard let context = EVP_CIPHER_CTX_new() else { throw CryptoError("ChaCha20-Poly1305") }
        guard EVP_CipherInit_ex(context, EVP_chacha20_poly1305(), nil, key, nil, 1) == 1 else {
            EVP_CIPHER_CTX_free(context)
            throw CryptoError("ChaCha20-Poly1305")
        }
        self.context = context
    }

    deinit { EVP_CIPHER_CTX_free(context) }

    /// The 12-byte nonce of age's payload: a big-endian counter and a flag for the last chunk.
    package static func nonce(counter: UInt64, isLast: Bool = false) -> Bytes {
        var nonce = ByteWriter(reserving: 12)
        nonce.writeRaw([0, 0, 0])
        nonce.writeBigEndian(counter)
        nonce.write(isLast)
        return nonce.bytes
    }

    /// Appends the ciphertext and its tag. A nonce must never be used twice under one key.
    package func seal(
        _ text: ArraySlice<UInt8>, nonce: Bytes, into output: inout Bytes
    ) throws(CryptoError) {
        var tag = Bytes(repeating: 0, count: Self.tagBytes)
        guard process(text, nonce: nonce, encrypts: true, into: &output), finish(),
            EVP_CIPHER_CTX_ctrl(context, EVP_CTRL_AEAD_GET_TAG, Int32(tag.count), &tag) == 1
        else { throw CryptoError("ChaCha20-Poly1305") }
        output += tag
    }

    /// Appends the plaintext.
    ///
    /// - Returns: false, with `output` unchanged, if the ciphertext is not authentic.
    package func open(_ sealed: ArraySlice<UInt8>, nonce: Bytes, into output: inout Bytes) -> Bool {
        guard sealed.count >= Self.tagBytes else { return false }
        var tag = Bytes(sealed.suffix(Self.tagBytes))
        let before = output.count
        if process(sealed.dropLast(Self.tagBytes), nonce: nonce, encrypts: false, into: &output),
            EVP_CIPHER_CTX_ctrl(context, EVP_CTRL_AEAD_SET_TAG, Int32(tag.count), &tag) == 1,
            finish()
        {
            return true
        }
        ERR_clear_error()
        output.removeSubrange(before...)
        return false
    }

    private func process(
        _ input: ArraySlice<UInt8>, nonce: Bytes, encrypts: Bool, into output: inout Bytes
    ) -> Bool {
        precondition(nonce.count == 12, "a nonce of \(nonce.count) bytes")
        guard EVP_CipherInit_ex(context, nil, nil, nil, nonce, encrypts ? 1 : 0) == 1 else {
            return false
        }
        if input.isEmpty { return true }
        let start = output.count
        output += input
        return output.withUnsafeMutableBufferPointer { buffer in
            var written: Int32 = 0
            let place = buffer.baseAddress?.advanced(by: start)
            return EVP_CipherUpdate(context, place, &written, place, Int32(input.count)) == 1
        }
    }

    private func finish() -> Bool {
        var (unused, written) = (Bytes(repeating: 0, count: 16), Int32(0))
        return EVP_CipherFinal_ex(context, &unused, &written) == 1
    }
}
