import Primitives

/// Header blocks of answers. They are written without the client's table (RFC 7541 §6.2.2), and so are
/// the same bytes on every connection, whatever was sent before.
enum AnswerHeaders {
    /// Opens every answer that has a message: `:status: 200`, which is field 8 of HPACK's own, and
    /// `content-type` with the name of field 31.
    static let opening: [UInt8] = {
        let type = Array("application/grpc".utf8)
        return [0x88, 0x0F, 31 - 15, UInt8(type.count)] + type
    }()
    static let okTrailers: [UInt8] = field("grpc-status", "0")

    static func trailers(_ status: RPCStatus) -> [UInt8] {
        if status.code == .ok && status.message.isEmpty { return okTrailers }
        var block = field("grpc-status", String(status.code.rawValue))
        if !status.message.isEmpty {
            block += field("grpc-message", GRPCWire.percentEncode(status.message))
        }
        if let detail = status.detail {
            block += field(RPCStatus.detailTrailer, GRPCWire.percentEncode(detail))
        }
        if let cause = status.cause {
            block += field(RPCStatus.causeTrailer, GRPCWire.percentEncode(cause.rawValue))
        }
        return block
    }

    /// A call that ends without a message: headers and trailers in one block.
    static func trailersOnly(_ status: RPCStatus) -> [UInt8] { opening + trailers(status) }

    static func status(_ code: Int) -> [UInt8] { field(":status", String(code)) }

    static func field(_ name: String, _ value: String) -> [UInt8] {
        var bytes: [UInt8] = [0x00]
        append(name, to: &bytes)
        append(value, to: &bytes)
        return bytes
    }

    /// Length and bytes (RFC 7541 §5.2), not in Huffman code.
    private static func append(_ text: String, to bytes: inout [UInt8]) {
        let count = text.utf8.count
        if count < 0x7F {
            bytes.append(UInt8(count))
        } else {
            bytes.append(0x7F)
            var rest = count - 0x7F
            while rest >= 0x80 {
                bytes.append(UInt8(rest & 0x7F) | 0x80)
                rest >>= 7
            }
            bytes.append(UInt8(rest))
        }
        bytes.append(contentsOf: text.utf8)
    }

    /// A table of no bytes (RFC 7541 §6.3): said once to a client that wants it smaller than it was.
    static let noTable: UInt8 = 0x20
}
