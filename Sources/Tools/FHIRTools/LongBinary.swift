import JSON
import OutgoingHTTP
import Synchronization

/// An NDJSON line with a Binary that is too large for a Bundle. It waits in an unlinked temporary file, and is sent from
/// there as a request of its own.
struct LongBinary: Sendable {
    /// A longer line and its Bundle might exceed the server's limit for a body.
    static let lineBytesMax = 15 << 20

    private let file: OpenFile

    /// The line, from its start.
    func chunks() -> BlockingResponse.Chunks {
        let position = Position()
        return { [file] in
            try position.offset.withLock { offset in
                let chunk: [UInt8] = try file.read(at: offset, upTo: 256 << 10)
                offset += chunk.count
                return chunk
            }
        }
    }

    private final class Position: Sendable {
        let offset = Mutex(0)
    }

    /// Takes a long line piece by piece.
    struct Collector {
        private let file: OpenFile
        private var splitter = MemberSplitter(member: "data")
        private var count = 0

        init() throws { file = try OpenFile.temporary() }

        mutating func append(_ piece: [UInt8]) throws {
            try file.write(piece, name: "a temporary file")
            if splitter.rest.count <= lineBytesMax { _ = splitter.take(piece) }
            count += piece.count
        }

        /// - Returns: the line without its `data` if it is a Binary with an id; otherwise its first `bytesMax + 1` bytes.
        func finish(bytesMax: Int) throws -> (text: [UInt8], binary: LongBinary?) {
            if splitter.rest.count <= lineBytesMax,
                let value = try? JSONParser.parse(splitter.rest),
                value["resourceType"] == "Binary", value["id"] != nil
            {
                return (splitter.rest, LongBinary(file: file))
            }
            return (try file.read(at: 0, upTo: min(count, bytesMax + 1)), nil)
        }
    }
}
