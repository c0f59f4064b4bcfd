import Cryptography
import struct Foundation.Data
import Primitives
import Synchronization

/// A text file of the data directory that can quote a record's key. It is encrypted if the directory is.
struct SensitiveFile {
    private static let marker = "encrypted "

    private let name: String
    private let path: String
    private let keys: DataKeys?

    init(_ name: String, in path: String, keys: DataKeys?) {
        self.name = name
        self.path = path
        self.keys = keys
    }

    /// The lines with their checksum line; nil if there is no file. A file that cannot be decrypted is returned as it
    /// is stored, and its parser rejects it like any other damage.
    func read() throws(ConfigurationError) -> String? {
        guard let text = try DataDirectory.readFile("\(path)/\(name)") else { return nil }
        return decrypted(text).map(DataDirectory.sealed) ?? text
    }

    /// As `DataDirectory.replace`; nil removes the file.
    func write(_ body: String?, takesReserve: Bool = true) throws(ConfigurationError) {
        guard let keys else { return try store(body, takesReserve: takesReserve) }
        try keys.sensitiveFiles.withLock { _ throws(ConfigurationError) in
            try store(body, takesReserve: takesReserve)
        }
    }

    /// Rewrites the file under the current key, and removes what an interrupted write has left.
    func reencrypt() throws(ConfigurationError) {
        guard let keys else { return }
        try keys.sensitiveFiles.withLock { _ throws(ConfigurationError) in
            try DataDirectory.remove("\(name).new", in: path)
            guard let text = try read() else { return }
            let lines = text.split(separator: "\n").filter { !$0.hasPrefix("crc32c ") }
            try store(lines.map { "\($0)\n" }.joined(), takesReserve: false)
        }
    }

    private func store(_ body: String?, takesReserve: Bool) throws(ConfigurationError) {
        guard var body else { return try DataDirectory.remove(name, in: path) }
        if let keys {
            let text = Bytes(body.utf8)
            let sealed = try usingLibcrypto { () throws(CryptoError) in
                let (label, key) = try keys.makeKey(for: .textFile)
                return try AESGCM(key: key)
                    .seal(text, counter: 0, associated: Bytes(name.utf8), prefix: label)
            }
            body = "\(Self.marker)\(Data(sealed).base64EncodedString())\n"
        }
        try DataDirectory.replace(name, in: path, with: body, takesReserve: takesReserve)
    }

    private func decrypted(_ text: String) -> String? {
        let line = text.prefix { $0 != "\n" }
        guard line.hasPrefix(Self.marker),
            let data = Data(base64Encoded: String(line.dropFirst(Self.marker.count)))
        else { return nil }
        let sealed = Bytes(data)
        let label = Bytes(sealed.prefix(DataKeys.labelBytes))
        guard let key = try? keys?.key(for: .textFile, label: label),
            let body = try? AESGCM(key: key)
                .open(sealed.dropFirst(label.count), counter: 0, associated: Bytes(name.utf8))
        else { return nil }
        return String(decoding: body, as: UTF8.self)
    }
}
