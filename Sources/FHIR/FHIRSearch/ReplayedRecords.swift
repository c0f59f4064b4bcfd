import FHIRCore
import FHIRValidation
import Primitives
import RecordModel
import RecordStore

/// The facts about a base's records that both ends of a replay need (docs/reference/recovery.md).
package enum ReplayedRecords {
    package static let blockPrefix = Bytes("$nhs-numbers/".utf8)
    package static let receiptPrefix = Bytes("$request/".utf8)

    private static let derivedPrefixes: [String] = [
        "$fence/", "$at/", "$also/", "$owner/", "$subscription/", "$export/",
        "$recent/", "$removing/", "$spent/", "$identity/", "$merged/", "$binary/", "$erased/",
        "$label/",
    ]
    private static let derivedKeys: Set<Bytes> = Set(
        ["$unique", "$definitions", "$published", "$directory", "$identities", "$binaries"].map {
            Bytes($0.utf8)
        })
    private static let referenceStart = Bytes(#""reference":""#.utf8)

    /// The server writes the key again as it needs it, so it is neither replayed nor compared.
    package static func isDerived(_ key: Bytes, _ services: ServiceTerms) -> Bool {
        key.first == UInt8(ascii: "$")
            && (derivedKeys.contains(key) || RecoveryHold.isOwn(key)
                || derivedPrefixes.contains { key.starts(with: $0.utf8) }
                || services.derivedPrefixes.contains { key.starts(with: $0.utf8) })
    }

    /// The relative references in a stored value, found without parsing it.
    package static func references(in value: Bytes) -> Set<Reference> {
        var found: Set<Reference> = []
        let (length, quote) = (referenceStart.count, UInt8(ascii: "\""))
        var index = 0
        while index + length < value.count {
            defer { index += 1 }
            guard value[index] == quote, value[index + 3] == UInt8(ascii: "f"),
                value[index...].starts(with: referenceStart),
                let reference = Reference(Bytes(value[(index + length)...].prefix { $0 != quote }))
            else { continue }
            found.insert(reference)
        }
        return found
    }

    package struct Reference: Hashable, Sendable {
        package var key: Bytes
        package var version: Revision?

        package init?(_ text: Bytes) {
            guard
                case .relative(let type, let id, let version) = ReferenceTarget(
                    String(decoding: text, as: UTF8.self))
            else { return nil }
            key = Bytes("\(type)/\(id)".utf8)
            self.version = version.flatMap { Int64($0) }.map { Revision($0) }
        }

        private init(key: Bytes, version: Revision?) { (self.key, self.version) = (key, version) }

        /// The references that lead nowhere if a change is left out.
        package static func broken(without after: RecordVersion, over before: RecordVersion?)
            -> [Reference]
        {
            guard after.content != nil else { return [] }
            return [Reference(key: after.key, version: after.modRevision)]
                + (before?.content == nil ? [Reference(key: after.key, version: nil)] : [])
        }

        package var text: Bytes { key + (version.map { "/_history/\($0.rawValue)" } ?? "").utf8 }
    }
}

extension RecordReader {
    /// The newest version below a revision. A version that a restore has left out counts once it is replayed, if it is the
    /// one just below, so that references to it resolve.
    func lastVersion(of key: Bytes, before: Revision?) throws -> RecordVersion? {
        if let before, before > .none,
            let replayed = try replayedVersion(of: key, at: Revision(before.rawValue - 1))
        {
            return replayed
        }
        return try history(of: key, limit: 1, before: before).first
    }

    /// With its original revision and time.
    func replayedVersion(of key: Bytes, at original: Revision) throws -> RecordVersion? {
        guard hasSkipped(original) else { return nil }
        var below: Revision?
        while var version = try history(of: key, limit: 1, before: below).first,
            version.modRevision > original
        {
            below = version.modRevision
            guard case .replay(let last, let first) = version.authorship.kind,
                let origin = [last, first].first(where: { $0.revision == original })
            else { continue }
            let time = HybridTimestamp(microseconds: origin.time.microseconds)
            (version.modRevision, version.timestamp) = (original, time)
            if var record = version.content {
                (record.modRevision, record.timestamp) = (original, time)
                record.createRevision = min(record.createRevision, original)
                version.kind = .put(record)
            }
            return version
        }
        return nil
    }

    /// Whether a restore has jumped over the revision.
    package func hasSkipped(_ revision: Revision) -> Bool {
        skippedRevisions.resumption(after: revision) != nil
    }
}
