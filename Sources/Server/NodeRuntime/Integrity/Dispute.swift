import struct Foundation.Data
import Primitives
import RecordStore

/// Members hold different data of a group, and no majority says whose are right. Kept in
/// `DATA-DIR/disputes`, so that a member that is started again does not show what it has before that is
/// decided (docs/operations/integrity.md).
struct Dispute: Hashable, Sendable {
    static let fileName = "disputes"

    /// Voters that have had something else.
    var opponents: Set<NodeID> = []
    /// What they differ in, where the digests of what was applied do not tell.
    var piece: KeyPiece?

    static func read(in path: String, keys: DataKeys? = nil) throws(ConfigurationError) -> [GroupID:
        Dispute]
    {
        guard let text = try SensitiveFile(fileName, in: path, keys: keys).read() else {
            return [:]
        }
        var disputes: [GroupID: Dispute] = [:]
        for line in text.split(whereSeparator: \.isNewline) {
            let words = line.split(separator: " ")
            if words.first == "version" || words.first == "crc32c" { continue }
            guard words.count == 3, let number = UInt32(words[1]) else { throw unreadable(path) }
            let group = GroupID(number)
            switch words[0] {
            case "opponent":
                guard let node = UInt64(words[2], radix: 16) else { throw unreadable(path) }
                disputes[group, default: Dispute()].opponents.insert(NodeID(node))
            case "piece":
                guard let bytes = Data(base64Encoded: String(words[2])),
                    case .difference(group, let piece)? = try? IntegrityMessage(
                        decoding: Bytes(bytes))
                else { throw unreadable(path) }
                disputes[group, default: Dispute()].piece = piece
            default: throw unreadable(path)
            }
        }
        return disputes
    }

    /// Durable when it returns. There is no file without disputes.
    static func write(
        _ disputes: [GroupID: Dispute], in path: String, keys: DataKeys? = nil
    ) throws(ConfigurationError) {
        let file = SensitiveFile(fileName, in: path, keys: keys)
        guard !disputes.isEmpty else { return try file.write(nil) }
        var body = "version 1\n"
        for (group, dispute) in disputes.sorted(by: { $0.key < $1.key }) {
            for node in dispute.opponents.sorted() {
                body += "opponent \(group.rawValue) \(String(node.rawValue, radix: 16))\n"
            }
            if let piece = dispute.piece {
                let bytes = Data(IntegrityMessage.difference(group, piece).encoded())
                body += "piece \(group.rawValue) \(bytes.base64EncodedString())\n"
            }
        }
        try file.write(body)
    }

    private static func unreadable(_ path: String) -> ConfigurationError {
        ConfigurationError(
            "--data-dir \(path): the file \(fileName) cannot be read; remove it and create an "
                + "empty file named rebuild, to rebuild the state from the other members")
    }
}
