import Cryptography
import Glibc
import Primitives
import ReplicatedLog

/// The content of `DATA-DIR/keys`: the data keys, and the progress of re-encryption (docs/formats/encryption.md).
struct Keyring: Sendable {
    private static let fileName = "keys"

    /// 32 random bytes by key ID.
    private(set) var keys: [UInt32: Bytes] = [:]
    /// The ID of the key for new data. It is the highest.
    private(set) var current: UInt32 = 0
    /// Some data may still be in clear text or under an earlier key.
    var isRewriting = false
    /// While rewriting: the first log segment that uses only the current key, once there is one.
    var firstSegment: SegmentNumber?

    /// Adds a key, under which all existing data is to be rewritten.
    mutating func addKey() throws(ConfigurationError) {
        current += 1
        keys[current] = try usingLibcrypto { () throws(CryptoError) in try Crypto.randomBytes(32) }
        (isRewriting, firstSegment) = (true, nil)
    }

    mutating func dropEarlierKeys() {
        keys = keys.filter { [current] in $0.key == current }
        (isRewriting, firstSegment) = (false, nil)
    }

    static func exists(in path: String) -> Bool { access("\(path)/\(fileName)", F_OK) == 0 }

    /// Atomic, and durable when it returns.
    func write(in path: String, under master: MasterKey) throws(ConfigurationError) {
        var writer = ByteWriter()
        writer.write(isRewriting)
        writer.write(firstSegment?.rawValue ?? 0)
        for (id, key) in keys.sorted(by: { $0.key < $1.key }) {
            writer.write(id)
            writer.writeRaw(key)
        }
        let sealed = try usingLibcrypto { () throws(CryptoError) in try master.seal(writer.bytes) }
        let file = Sealed(fingerprint: master.fingerprint, content: sealed)
        try DataDirectory.replace(Self.fileName, in: path, with: file.body)
    }

    /// The file before it is decrypted.
    struct Sealed {
        /// Of the master key that opens it.
        var fingerprint: String
        var content: Bytes

        var body: String { "version 1\nmaster \(fingerprint)\nsealed \(Hex.encode(content))\n" }

        /// nil if there is no file.
        static func read(in path: String) throws(ConfigurationError) -> Sealed? {
            guard let text = try DataDirectory.readFile("\(path)/\(fileName)") else { return nil }
            let words = text.split(whereSeparator: \.isWhitespace)
            if words.count > 5, let content = Hex.decode(String(words[5])) {
                let file = Sealed(fingerprint: String(words[3]), content: content)
                if DataDirectory.sealed(file.body) == text { return file }
            }
            throw lost(in: path, "is damaged")
        }

        func open(with master: MasterKey, in path: String) throws(ConfigurationError) -> Keyring {
            let opened = try usingLibcrypto { () throws(CryptoError) in try master.open(content) }
            guard let opened, let keyring = try? Keyring(decoding: opened) else {
                throw lost(in: path, "is damaged")
            }
            return keyring
        }
    }

    static func lost(in path: String, _ condition: String) -> ConfigurationError {
        ConfigurationError(
            "--data-dir \(path) is encrypted, and its file \(fileName) \(condition); the data cannot "
                + "be read without it: replace the member, or restore a backup")
    }
}

extension Keyring {
    private init(decoding bytes: Bytes) throws(DecodingFailure) {
        var reader = ByteReader(bytes)
        isRewriting = try reader.readBool("rewriting")
        let segment = try reader.read(UInt64.self, "first segment")
        firstSegment = segment == 0 ? nil : SegmentNumber(segment)
        repeat {
            current = try reader.read(UInt32.self, "key ID")
            keys[current] = Bytes(try reader.readRaw(count: 32, "key"))
        } while reader.remaining > 0
    }
}

func usingLibcrypto<Value>(
    _ body: () throws(CryptoError) -> Value
) throws(ConfigurationError) -> Value {
    do { return try body() } catch {
        throw ConfigurationError("encryption at rest is configured but unavailable: \(error)")
    }
}
