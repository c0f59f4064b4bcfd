import Cryptography
import FHIRSearch
import Primitives
import RecordModel
import RecoveryReconciliation

/// One entry of a recovery's worklist (docs/formats/recovery-plan.md). Its text is not escaped.
package struct WorkItem: Codable, Sendable {
    package enum Kind: String, Codable, Sendable { case record, administration, task }

    /// What the acceptance of a record ends.
    struct Ending: Codable, Sendable {
        struct Hold: Codable, Sendable {
            var partition: UInt32
            var key, value: String
        }

        /// In hexadecimal.
        var key: String
        /// The findings about writes up to this timestamp.
        var throughMicroseconds: UInt64
        var holds: [Hold]
    }

    static let columns: [String] = [
        "id", "kind", "blocks", "patient", "keyspace", "record", "reason", "present", "clean",
        "command",
    ]

    /// It changes when the item gets a new cause, so that an old command cannot close that unseen.
    package var id: String
    package var kind: Kind
    /// It has a hold, or is unaccounted for.
    package var blocks: Bool = false
    package var unaccounted: Bool = false
    /// It counts in the headline.
    package var mayBeWrong: Bool = false
    package var patient: String = ""
    package var keyspace: String = ""
    package var record: String = ""
    package var reason: String
    package var present: String = ""
    package var clean: String = ""
    package var command: String = ""
    var ending: Ending?

    static func id(of text: String) throws -> String {
        Hex.encode(Bytes(try Crypto.sha256(Bytes(text.utf8)).prefix(8)))
    }

    init(task: String) throws { (id, kind, reason) = (try Self.id(of: task), .task, task) }

    init(_ change: Account.Change) throws {
        try self.init(task: change.sentence)
        (kind, keyspace) = (.administration, change.keyspace ?? "")
        (blocks, unaccounted) = (change.state == .unaccounted, change.state == .unaccounted)
        if let own = change.command {
            reason = reason.replacing("`\(own)`", with: "this item's command")
        }
    }

    init(_ open: OpenRecord) throws {
        let holds: [RecoveryHold] = open.holds.map(\.hold)
        let (key, names): (String, [String]) = (
            Hex.encode(open.key), holds.map { String(decoding: $0.key, as: UTF8.self) }.sorted()
        )
        id = try Self.id(of: "\(open.keyspace) \(key) \(open.causeMicroseconds) \(names)")
        (kind, keyspace, unaccounted) = (.record, open.keyspace.name, open.isUnaccounted)
        record = String(validating: open.key, as: UTF8.self) ?? "0x" + key
        blocks = unaccounted || holds.contains { $0.mark == nil }
        (mayBeWrong, patient) = (!open.isCorrected, open.patients.sorted().joined(separator: " "))
        (reason, present, clean) = (Self.reason(of: open), open.present, open.clean)
        ending = Ending(
            key: key, throughMicroseconds: max(open.causeMicroseconds, open.newestMicroseconds),
            holds: open.holds.map {
                Ending.Hold(
                    partition: UInt32($0.partition),
                    key: String(decoding: $0.hold.key, as: UTF8.self),
                    value: String(decoding: $0.hold.value, as: UTF8.self))
            })
    }

    private static func reason(of open: OpenRecord) -> String {
        guard !open.isCorrected else { return "it has been corrected, and only its mark is left" }
        var parts: [String] = []
        for (kind, note) in open.findings where kind != .held {
            let text: String =
                note == RevertPlan.Action.keepChangedLater.words
                ? "the revert kept it, because another write followed the excluded one" : note
            if !parts.contains(text) { parts.append(text) }
        }
        let reasons: Set<RecoveryHold.Reason> = open.holds.map(\.hold).reasons
        let lost: [String] = reasons.filter { !$0.isMark }.names
        if !lost.isEmpty {
            parts.append(
                "it is held for an undone \(lost.joined(separator: ", ")), which is not enforced once this item is closed"
            )
        }
        if reasons.contains(.wrongMerge) { parts.append("its patient is marked for a wrong merge") }
        if reasons.contains(.outOfDate) { parts.append("its patient is marked as out of date") }
        return parts.isEmpty ? "it has a recovery hold" : parts.joined(separator: "; ")
    }

    var row: [String] {
        [
            id, kind.rawValue, blocks ? "yes" : "no", patient, keyspace, record, reason, present,
            clean, command,
        ]
    }

    /// Without the record's values.
    var sentence: String {
        let whose: String =
            patient.isEmpty || record == "Patient/\(patient)" ? "" : " of patient \(patient)"
        let subject: String = kind == .record ? "\(record)\(whose) in \(keyspace): " : ""
        return (blocks ? "BLOCKS: " : "") + subject + reason
    }

    /// For a terminal.
    var lines: [String] {
        [sentence]
            + [("present", present), ("clean", clean), ("close", "`\(command)`")]
            .filter { !$0.1.isEmpty }.map { "  \($0.0): \($0.1)" }
    }
}
