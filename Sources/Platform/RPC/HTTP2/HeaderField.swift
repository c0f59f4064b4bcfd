import NIOCore

/// A header name or value. HPACK strings are arbitrary bytes; `text` replaces invalid UTF-8 with
/// U+FFFD and can therefore be up to three times longer than `wireBytes`.
struct HeaderString {
    var text: String
    /// Length as sent, after Huffman decoding. Every size in RFC 7541 is counted in this unit.
    var wireBytes: Int
}

extension HeaderString {
    init(_ bytes: some Collection<UInt8>) {
        self.init(text: String(decoding: bytes, as: UTF8.self), wireBytes: bytes.count)
    }
}

/// One field of a request. It is judged once, when it first comes: a client sends most of its fields
/// with every request, and HPACK then writes a number for each.
final class HeaderField: Sendable {
    /// What the field says to a server of gRPC.
    enum Meaning: Sendable {
        case path
        case method(isPost: Bool)
        case scheme
        case authority
        case contentType(isGRPC: Bool)
        /// `grpc-timeout`; nil: malformed.
        case timeout(TimeAmount?)
        case encoding(isIdentity: Bool)
        case contentLength(Int)
        /// Says nothing that the server would do otherwise.
        case idle
        /// For the method that is called.
        case metadata
        /// Must not stand in a request (RFC 9113 §8.2, §8.3).
        case malformed
    }

    let name: String
    let value: String
    let meaning: Meaning
    /// The size that the client's encoder counts for this field (RFC 7541 §4.1).
    let byteCount: Int
    private let nameWireBytes: Int

    init(name: HeaderString, value: HeaderString) {
        self.name = name.text
        self.value = value.text
        meaning = Self.judge(name.text, value.text)
        byteCount = name.wireBytes + value.wireBytes + 32
        nameWireBytes = name.wireBytes
    }

    convenience init(_ name: String, _ value: String) {
        self.init(name: HeaderString(name.utf8), value: HeaderString(value.utf8))
    }

    /// For memory accounting: `byteCount` with the lengths after UTF-8 repair.
    var memoryBytes: Int { name.utf8.count + value.utf8.count + 32 }

    /// For a literal field that refers to this field's name by index.
    var indexedName: HeaderString { HeaderString(text: name, wireBytes: nameWireBytes) }

    private static func judge(_ name: String, _ value: String) -> Meaning {
        guard isWellFormed(value: value) else { return .malformed }
        switch name {
        case ":path": return value.isEmpty ? .malformed : .path
        case ":method": return .method(isPost: value == "POST")
        case ":scheme": return .scheme
        case ":authority": return .authority
        case "content-type": return .contentType(isGRPC: GRPCWire.isGRPCContentType(value))
        case "grpc-timeout": return .timeout(GRPCWire.parseTimeout(value))
        case "grpc-encoding": return .encoding(isIdentity: value == "identity")
        case "content-length":
            guard let count = Int(value), count >= 0, value.utf8.first != UInt8(ascii: "+") else {
                return .malformed
            }
            return .contentLength(count)
        case "te": return value == "trailers" ? .idle : .malformed
        case "user-agent", "grpc-accept-encoding", "accept-encoding": return .idle
        case "connection", "keep-alive", "proxy-connection", "transfer-encoding", "upgrade":
            return .malformed
        default: return isWellFormed(name: name) ? .metadata : .malformed
        }
    }

    /// Lower-case and visible; no colon, which would make it a pseudo-header that nobody knows.
    private static func isWellFormed(name: String) -> Bool {
        !name.isEmpty
            && name.utf8.allSatisfy { byte in
                switch byte {
                case 0x00...0x20, UInt8(ascii: "A")...UInt8(ascii: "Z"), UInt8(ascii: ":"),
                    0x7F...0xFF:
                    false
                default: true
                }
            }
    }

    private static func isWellFormed(value: String) -> Bool {
        value.utf8.allSatisfy { $0 != 0x00 && $0 != 0x0A && $0 != 0x0D }
    }
}
