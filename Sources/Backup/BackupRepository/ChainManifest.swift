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
        /// `backup create`.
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

    /// A replaced shard, and the revision through which earlier manifests have its changes.
    package struct Ancestor: Codable, Hashable, Sendable {
        package var identity: String
        package var revision: Int64
    }

    package struct Keyspace: Codable, Hashable, Sendable {
        package var name: String
        /// The part has the changes above this revision. 0 if it has all rows, in key order.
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
        /// The derived index of a FHIR group, in a point that has all its rows. A restore can do without them.
        package var indexPacks: [Pack]?
        /// nil unless the rows need any.
        package var documents: ArchivedDocuments?
        /// nil for a built-in keyspace.
        package var created: KeyspaceCreation?
        /// A shard's `ShardMap.identity`. A manifest need not state it.
        package var shardOf: String?
        /// Only in the first segment with a shard: the shards that had its keys. Empty if its keyspace is new.
        package var ancestors: [Ancestor]?
        /// Replaces the manifest's, for a group whose archive is behind.
        package var covered: UTCTime?
        /// True if the group could not be read. Only its name, revision and `covered` then mean anything.
        package var isStalled: Bool?
        /// True if a restore has filled the group, and this part of a segment has all its rows. The last gap is that restore's.
        package var isRestored: Bool?
        /// The group's own value of the manifest's `settled`. Only on its way from a replica to the coordinator.
        package var settled: UTCTime?

        var needsVersion3: Bool {
            ancestors != nil || covered != nil || isStalled != nil || isRestored != nil
        }
        package var allPacks: [Pack] { packs + (indexPacks ?? []) + (documents?.allPacks ?? []) }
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
    package var formatVersion = 5
    package var kind: Kind
    package var origin: Origin
    package var sequence: UInt64 = 0
    package var previous: Link?
    /// The manifests before `previous` that are kept longer than every one after them, oldest first; nil for none.
    /// With them, a reader knows the latest `keepUntil` of any run of absent manifests that ends at `previous`.
    package var outlasting: [Link]?
    /// Of a point: the first manifest that may hold later changes. nil if the archive cannot continue it.
    package var archiveFrom: UInt64?
    /// Of a differential point: the full point that it builds on.
    package var base: Link?
    /// In hexadecimal.
    package var clusterId: String
    package var created: UTCTime
    /// Every write acknowledged before this time is here, or in an earlier manifest, except in the groups that state
    /// their own time.
    package var covered: UTCTime
    package var keepUntil: UTCTime
    package var recipients: [String]
    package var keyspaces: [Keyspace]
    /// Only in `storedForm`. Everywhere else, `keyspaces` has all groups.
    var unchanged: UnchangedGroups?
    /// nil if authentication was off.
    package var policy: ArchivedPolicy.Summary?
    /// `ClusterSettings.text`.
    package var settings: String?
    /// Of a segment: each sharded keyspace's split size, by `ShardMap.identity`. It changes without new shards.
    package var splitBytes: [String: UInt64]?
    /// By `ShardMap.identity`: the backups up to here have every version of the keyspace up to this time, and that includes
    /// each write acknowledged before `covered`. nil without shards, or if the manifest states none.
    package var moments: [String: UTCTime]?
    /// Of a segment: the backups up to here have every version with a timestamp up to this one, however late it commits,
    /// except in the groups that state their own `covered`. Release 0.5.0 does not write it.
    package var settled: UTCTime?
    /// `SealedDetails` as an age file, in base64.
    package var sealed: String

    package static func key(_ sequence: UInt64) -> String {
        let digits = String(sequence)
        return prefix + String(repeating: "0", count: max(0, 12 - digits.count)) + digits + ".json"
    }

    static func sequence(ofKey key: String) -> UInt64? {
        UInt64(key.dropFirst(prefix.count).prefix(12)).flatMap { Self.key($0) == key ? $0 : nil }
    }

    package var packs: [Pack] { keyspaces.flatMap(\.allPacks) }
    /// Those that a restore needs.
    package var rowPacks: [Pack] { keyspaces.flatMap(\.packs) }

    /// Every write that was acknowledged before this time is archived, in all groups.
    package var complete: UTCTime { keyspaces.compactMap(\.covered).reduce(covered, min) }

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
            content, format: Manifest.format, versions: 2...6, named: object)
        if let packed = unchanged.take() {
            guard kind == .segment, formatVersion >= 4, let all = packed.merged(with: keyspaces)
            else {
                throw BackupProblem(
                    .malformed, object: object,
                    "is not a valid manifest: its unchanged groups are invalid")
            }
            keyspaces = all
        }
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
        guard base == nil || kind == .point && formatVersion >= 3 && base?.sequence ?? 0 < sequence
        else { return "its base is invalid" }
        for keyspace in keyspaces {
            guard kind == .segment || base != nil || keyspace.afterRevision == 0 else {
                return "it is a full point with only some changes of keyspace \(keyspace.name)"
            }
            guard keyspace.afterRevision >= 0, keyspace.revision < 1 << 62,
                keyspace.revision >= max(1, keyspace.afterRevision), keyspace.compactRevision >= 0,
                0...keyspace.compactRevision ~= keyspace.historyFloor ?? 0, keyspace.point != nil
            else { return "the revisions of keyspace \(keyspace.name) are invalid" }
            guard !keyspace.needsVersion3 || kind == .segment && formatVersion >= 3 else {
                return
                    "keyspace \(keyspace.name) has fields that only a segment of version 3 can have"
            }
            guard
                keyspace.isRestored != true
                    || keyspace.afterRevision == 0 && keyspace.skippedRevisions?.isEmpty == false
            else {
                return "the restored keyspace \(keyspace.name) lacks rows or its revision jump"
            }
            guard keyspace.indexPacks == nil || kind == .point && keyspace.rowCount > 0,
                keyspace.allPacks.allSatisfy(\.isValid),
                keyspace.packs.reduce(0, { $0 + UInt64($1.rowCount) }) == keyspace.rowCount
            else { return "the packs of keyspace \(keyspace.name) are invalid" }
            guard let documents = keyspace.documents else { continue }
            guard formatVersion >= (documents.sharedLists == nil ? 5 : 6), keyspace.rowCount > 0,
                documents.isValid
            else {
                return "the documents of keyspace \(keyspace.name) are invalid"
            }
        }
        return nil
    }
}
