import Cryptography
import Primitives
import RecordModel
import SnapshotArchive

/// One link of a repository's chain: a full recovery point, or a segment of the archive
/// (docs/formats/repository.md).
package struct ChainManifest: Codable, Hashable, Sendable {
    package static let prefix = "manifests/"
    package static let fileBytesMax = 64 << 20
    static let sequenceMax: UInt64 = 999_999_999_999
    static let outlastingMax = 64

    package enum Kind: String, Codable, Sendable { case point, segment }

    package enum Origin: String, Codable, Sendable {
        /// The cluster's own schedule.
        case scheduled
        /// `snapshot create`.
        case manual
        /// One member without a quorum.
        case stale
        /// A stopped node.
        case dataDirectory

        /// Whether the rows are known to be a prefix of the cluster's history.
        package var isCurrent: Bool { self == .scheduled || self == .manual }
    }

    package struct Link: Codable, Hashable, Sendable {
        package var sequence: UInt64
        package var sha256: String
        /// Lets a reader tell pruning from an early deletion.
        package var keepUntil: UTCTime
    }

    package struct Gap: Codable, Hashable, Sendable {
        var point: Int64
        var resumed: Int64
    }

    package struct Keyspace: Codable, Hashable, Sendable {
        package var name: String
        /// A segment has the changes above this revision. 0 for a point.
        package var afterRevision: Int64
        package var revision: Int64
        package var compactRevision: Int64
        package var historyFloor: Int64?
        package var skippedRevisions: [Gap]?
        /// No change that is included is later than this.
        package var lastWrite: UTCTime
        /// The earliest row's timestamp; nil without rows.
        package var firstWrite: UTCTime?
        package var rowCount: UInt64 = 0
        /// `SealedDetails.commitment`.
        package var stateDigest = ""
        /// Voters that confirmed the rows, of `voters`. Both are 0 if nobody was asked.
        package var agreeing = 0
        package var voters = 0
        package var packs: [Pack] = []
        /// nil for a built-in keyspace.
        package var created: KeyspaceCreation?

        package var identity: String { KeyspaceCreation.identity(of: name, created) }
        package var isAgreed: Bool { agreeing > voters / 2 }

        /// nil if the gaps are invalid.
        package var point: RestoreCommand.Point? {
            let gaps = (skippedRevisions ?? []).map {
                SkippedRevisions.Gap(point: Revision($0.point), resumed: Revision($0.resumed))
            }
            return SkippedRevisions(gaps).map {
                RestoreCommand.Point(
                    revision: Revision(revision), compactRevision: Revision(compactRevision),
                    historyFloor: historyFloor.map(Revision.init), skippedRevisions: $0)
            }
        }
    }

    package var format = Manifest.format
    package var formatVersion = 2
    package var kind: Kind
    package var origin: Origin
    package var sequence: UInt64 = 0
    package var previous: Link?
    /// The manifests before `previous` that are kept longer than every one after them, oldest first; nil for none.
    /// With them, a reader knows the latest `keepUntil` of any run of absent manifests that ends at `previous`.
    package var outlasting: [Link]?
    /// Of a point: the first manifest that may hold later changes. nil if the archive cannot continue it.
    package var archiveFrom: UInt64?
    /// In hexadecimal.
    package var clusterId: String
    package var created: UTCTime
    /// Every write acknowledged before this time is here, or in an earlier manifest.
    package var covered: UTCTime
    package var keepUntil: UTCTime
    package var recipients: [String]
    package var keyspaces: [Keyspace]
    /// nil if authentication was off.
    package var policy: ArchivedPolicy.Summary?
    /// `SealedDetails` as an age file, in base64.
    package var sealed: String

    package static func key(_ sequence: UInt64) -> String {
        let digits = String(sequence)
        return prefix + String(repeating: "0", count: max(0, 12 - digits.count)) + digits + ".json"
    }

    static func sequence(ofKey key: String) -> UInt64? {
        UInt64(key.dropFirst(prefix.count).prefix(12)).flatMap { Self.key($0) == key ? $0 : nil }
    }

    package var packs: [Pack] { keyspaces.flatMap(\.packs) }

    private var links: [Link] { (outlasting ?? []) + (previous.map { [$0] } ?? []) }

    /// Makes this manifest the successor of `head`.
    mutating func follow(_ head: StoredManifest?) {
        previous = head?.link
        let limit = max(head?.manifest.keepUntil ?? created, created)
        // At the limit, those that expire first are left out.
        let kept = head?.manifest.links.filter { $0.keepUntil > limit }.prefix(Self.outlastingMax)
        outlasting = kept.flatMap { $0.isEmpty ? nil : Array($0) }
    }

    /// An earlier manifest above `sequence` that must still exist at `time`, the newest if there are several.
    package func unexpiredLink(above sequence: UInt64, at time: UTCTime) -> Link? {
        links.last { $0.sequence > sequence && $0.keepUntil >= time }
    }
}

extension ChainManifest {
    package init(decoding content: Bytes, named object: String) throws(BackupProblem) {
        self = try SignedDocument.decode(
            content, format: Manifest.format, version: 2, named: object)
        if let fault {
            throw BackupProblem(.malformed, object: object, "is not a valid manifest: \(fault)")
        }
    }

    private var fault: String? {
        guard 1...Self.sequenceMax ~= sequence, previous?.sequence ?? 0 < sequence,
            archiveFrom ?? 0 <= sequence
        else { return "its sequence numbers are out of order" }
        guard UInt64(clusterId, radix: 16) != nil else { return "clusterId is not hexadecimal" }
        guard 1...ArchiveLimits.keyspacesMax ~= keyspaces.count,
            Set(keyspaces.map(\.name)).count == keyspaces.count,
            keyspaces.allSatisfy({ Manifest.isKeyspaceName($0.name) })
        else { return "its keyspaces' names are invalid or repeated" }
        guard kind == .segment || policy?.isIncluded != false else {
            return "it is a point that does not include its users and roles"
        }
        for keyspace in keyspaces {
            guard keyspace.afterRevision >= 0, keyspace.revision < 1 << 62,
                keyspace.revision >= max(1, keyspace.afterRevision), keyspace.compactRevision >= 0,
                0...keyspace.compactRevision ~= keyspace.historyFloor ?? 0, keyspace.point != nil
            else { return "the revisions of keyspace \(keyspace.name) are invalid" }
            guard keyspace.packs.allSatisfy(\.isValid),
                keyspace.packs.reduce(0, { $0 + UInt64($1.rowCount) }) == keyspace.rowCount
            else { return "the packs of keyspace \(keyspace.name) are invalid" }
        }
        return nil
    }
}
