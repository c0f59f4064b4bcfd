import COpenSSL
import Primitives

/// scrypt (RFC 7914) from libcrypto. A hash is its version, log2 N, r and p, a salt and the derived key.
package enum PasswordHash {
    package static let passwordBytesMax = 1_024
    /// Takes 32 MiB.
    private static let parameters: Bytes = [1, 15, 8, 1]
    private static let saltBytes = 16
    private static let keyBytes = 32

    /// Blocks for about 0.1 seconds.
    package static func make(_ password: String) throws(CryptoError) -> Bytes {
        try derive(password, header: parameters + (try Crypto.randomBytes(saltBytes)))
    }

    /// Takes as long for a hash that is empty or invalid, so that the time does not reveal which users exist.
    package static func verify(_ password: String, against hash: Bytes) throws(CryptoError) -> Bool
    {
        guard hash.count == parameters.count + saltBytes + keyBytes, hash[0] == 1 else {
            _ = try make(password)
            return false
        }
        return Crypto.areEqual(try derive(password, header: hash.dropLast(keyBytes)), hash)
    }

    private static func derive(_ password: String, header: Bytes) throws(CryptoError) -> Bytes {
        var key = Bytes(repeating: 0, count: keyBytes)
        let done = EVP_PBE_scrypt(
            password, password.utf8.count, Bytes(header.suffix(saltBytes)), saltBytes,
            1 << UInt64(header[1]), UInt64(header[2]), UInt64(header[3]), 256 << 20, &key, keyBytes)
        guard done == 1 else { throw CryptoError("scrypt") }
        return header + key
    }
}
