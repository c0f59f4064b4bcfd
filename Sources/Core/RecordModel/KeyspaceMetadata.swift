import Primitives

/// What a recovery point holds of a keyspace beside its records (docs/formats/recovery-point.md, "Metadata").
package struct KeyspaceMetadata: Hashable, Sendable {
    /// At most 13 bytes each, so that the activation of a restore fits in one log entry.
    package static let leasesMax = 1_000_000

    /// nil: the keyspace's initial retention.
    package var retention: Retention?
    package var holds: [RetentionHold]
    /// In ascending order of ID. Only ID and granted time are kept: a restored lease starts again.
    package var leases: [Lease]
    package var merge: Merge?
    /// Only in a recovery point's copy of a shard.
    package var shardMap: ShardMap?

    /// The last merge of two shards. Up to its revision, a higher revision may have an earlier timestamp.
    package struct Merge: Hashable, Sendable {
        package var revision: Revision
        /// No version up to the revision is newer.
        package var microseconds: UInt64

        package init(revision: Revision, microseconds: UInt64) {
            self.revision = revision
            self.microseconds = microseconds
        }
    }

    package init(retention: Retention? = nil, holds: [RetentionHold] = [], leases: [Lease] = []) {
        self.retention = retention
        self.holds = holds
        self.leases = leases.map { Lease(id: $0.id, seconds: $0.seconds, generation: .zero) }
            .sorted { $0.id < $1.id }
    }

    package var isEmpty: Bool {
        retention == nil && holds.isEmpty && leases.isEmpty && merge == nil && shardMap == nil
    }

    package var encoded: Bytes {
        var writer = ByteWriter()
        writer.write(retention != nil)
        retention?.encode(into: &writer)
        writer.writeVarint(UInt64(holds.count))
        for hold in holds {
            writer.writeLengthPrefixed(hold.name)
            writer.writeVarint(UInt64(hold.revision.rawValue))
            writer.writeVarint(hold.expiry)
        }
        writer.writeVarint(UInt64(leases.count))
        for lease in leases {
            writer.write(lease.id.rawValue)
            writer.writeVarint(UInt64(lease.seconds))
        }
        guard merge != nil || shardMap != nil else { return writer.bytes }
        writer.writeRevision(merge?.revision ?? .none)
        writer.writeVarint(merge?.microseconds ?? 0)
        writer.writeOptional(shardMap?.encoded)
        return writer.bytes
    }

    package init(decoding bytes: ArraySlice<UInt8>) throws(DecodingFailure) {
        var reader = ByteReader(bytes)
        self.init()
        if try reader.readBool("hasRetention") { retention = try Retention(decoding: &reader) }
        guard retention?.isValid != false else { throw .invalid(field: "retention", offset: 1) }
        for _ in 0..<(try reader.readCount("holds", elementBytesMin: 4)) {
            let at = reader.offset
            let hold = RetentionHold(
                name: Bytes(try reader.readLengthPrefixed("hold.name")),
                revision: Revision(try reader.readPositive("hold.revision")),
                expiry: try reader.readVarint("hold.expiry"))
            guard RetentionHold.isName(hold.name), holds.count < RetentionHold.countMax else {
                throw .invalid(field: "hold", offset: at)
            }
            holds.append(hold)
        }
        for _ in 0..<(try reader.readCount("leases", elementBytesMin: 9)) {
            let at = reader.offset
            let id = LeaseID(try reader.read(Int64.self, "lease.id"))
            let seconds = Int64(bitPattern: try reader.readVarint("lease.seconds"))
            guard id != .none, leases.last.map({ $0.id < id }) ?? true,
                0...Lease.secondsMax ~= seconds,
                leases.count < Self.leasesMax
            else { throw .invalid(field: "lease", offset: at) }
            leases.append(
                Lease(id: id, seconds: seconds, generation: .zero))
        }
        if reader.remaining > 0 {
            let at = reader.offset
            let found = Merge(
                revision: try reader.readBoundedRevision("merge"),
                microseconds: try reader.readVarint("merge"))
            merge = found.revision > .none ? found : nil
            if let map = try reader.readOptional("shardMap") {
                shardMap = try ShardMap(decoding: map)
            }
            guard merge != nil || shardMap != nil else {
                throw .invalid(field: "merge", offset: at)
            }
        }
        try reader.expectEnd()
    }
}

extension RetentionHold {
    /// Starts the names of the holds that backups take. Backups leave them out.
    package static let backupPrefix = "spine/backup-"

    /// The hold that keeps changes until they are archived.
    package static let archiveName = Bytes((backupPrefix + "archive").utf8)

    package var isForBackup: Bool { name.starts(with: Self.backupPrefix.utf8) }
}
