import Cryptography
import Primitives
import RocksDBEngine

/// Data keys encrypt nothing themselves. Each file, and each run of log entries, has a key derived from a random salt.
/// No counter is stored, so neither a crash nor a restored copy of the directory can make one repeat.
extension DataKeys {
    /// HKDF's `info`.
    enum Purpose: String {
        case log = "spine log"
        case textFile = "spine text file"
        case engineFile = "spine engine file"
        case engineFileCheck = "spine engine file check"
    }

    /// A label is a data key's ID (4 bytes) and a salt (16).
    static let labelBytes = 20

    /// A key that was never used before, derived from the current data key.
    func makeKey(for purpose: Purpose) throws(CryptoError) -> (label: Bytes, key: Bytes) {
        var label = ByteWriter(reserving: Self.labelBytes)
        label.write(currentID)
        label.writeRaw(try Crypto.randomBytes(Self.labelBytes - 4))
        guard let key = try key(for: purpose, label: label.bytes) else {
            preconditionFailure("the current data key is unknown")
        }
        return (label.bytes, key)
    }

    /// nil if the label names no data key of this directory.
    func key(for purpose: Purpose, label: Bytes) throws(CryptoError) -> Bytes? {
        guard let dataKey = Self.keyID(in: label).flatMap(dataKey) else { return nil }
        return try Crypto.hkdf(key: dataKey, salt: label, info: purpose.rawValue)
    }

    static func keyID(in label: Bytes) -> UInt32? {
        var reader = ByteReader(label)
        return try? reader.read(UInt32.self, "key ID")
    }
}

/// The engine's cipher is not authenticated, so its labels end with 8 bytes that detect a damaged label or wrong key.
extension DataKeys: FileKeys {
    func makeFileKey() -> (label: Bytes, key: Bytes)? {
        guard let (label, key) = try? makeKey(for: .engineFile), let check = check(of: label) else {
            return nil
        }
        return (label + check, key)
    }

    func fileKey(labelled checked: Bytes) -> Bytes? {
        let label = Bytes(checked.prefix(Self.labelBytes))
        guard check(of: label) == Bytes(checked.dropFirst(Self.labelBytes)) else { return nil }
        return try? key(for: .engineFile, label: label)
    }

    func isCurrent(label: Bytes) -> Bool { Self.keyID(in: label) == currentID }

    private func check(of label: Bytes) -> Bytes? {
        (try? key(for: .engineFileCheck, label: label)).map { Bytes($0.prefix(8)) }
    }
}
