import Primitives
import SwiftProtobuf
import WireProtocol

/// What an unfinished check of the documents has found (docs/formats/system-records.md).
struct DocumentProgress: Sendable {
    struct Group: Sendable {
        /// The first key that has not been checked; nil after the last.
        var next: Bytes? = []
        var findings = Spine_V1_DocumentReport()
    }

    /// A digest of everything that chooses the objects to examine. Only the same check continues from here.
    let plan: Bytes
    /// By identity.
    var groups: [String: Group] = [:]

    var encoded: Bytes {
        get throws {
            var writer = ByteWriter()
            writer.writeLengthPrefixed(plan)
            for (identity, group) in groups {
                writer.writeLengthPrefixed(Bytes(identity.utf8))
                writer.write(group.next == nil)
                writer.writeLengthPrefixed(group.next ?? [])
                writer.writeLengthPrefixed(try group.findings.serializedBytes() as Bytes)
            }
            return writer.bytes
        }
    }

    /// - Parameter stored: ignored if it is empty, or belongs to another plan.
    init(plan: Bytes, continuing stored: Bytes) throws {
        self.plan = plan
        var reader = ByteReader(stored)
        guard !stored.isEmpty, try reader.readLengthPrefixed("plan") == plan[...] else { return }
        while reader.remaining > 0 {
            let identity = String(
                decoding: try reader.readLengthPrefixed("identity"), as: UTF8.self)
            let isDone: Bool = try reader.readBool("isDone")
            let next = Bytes(try reader.readLengthPrefixed("next"))
            let findings = Bytes(try reader.readLengthPrefixed("findings"))
            groups[identity] = Group(
                next: isDone ? nil : next,
                findings: try Spine_V1_DocumentReport(serializedBytes: findings))
        }
    }
}
