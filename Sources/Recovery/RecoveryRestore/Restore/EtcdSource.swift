import AccessModel
import BackupRepository
import BoltFile
import Cryptography
import Foundation
import Primitives
import RecordModel
import RecoveryRepository
import StoreAPI
import SwiftProtobuf
import WireProtocol

/// A file from `etcdctl snapshot save` (docs/formats/etcd-snapshot.md, "Import").
package final class EtcdSource: RestoreSource {
    private let rows: ExternalSorter
    package let id: String
    package let cluster: ClusterID? = nil
    package let policy: Policy? = nil
    package let settings: ClusterSettings? = nil
    package let keyspaces: [RestoredKeyspace]

    /// Reads the whole file.
    package init(path: String, keyspace: KeyspaceID, workspace: Workspace) throws {
        let descriptor = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK)
        guard descriptor >= 0 else { throw Workspace.failure("open", path) }
        defer { close(descriptor) }
        let size = Int(max(0, lseek(descriptor, 0, SEEK_END)))
        func read(_ offset: Int, _ count: Int) throws -> Bytes {
            try readExactly(descriptor, at: offset, count: count, of: path)
        }
        do {
            guard let file = try BoltReader(fileBytes: size, read: read) else {
                throw BackupProblem(
                    .malformed, object: path,
                    "is neither a recovery point (a directory) nor an uncompressed etcd snapshot")
            }
            id = try Self.checkedHash(size, read, path, workspace)
            var hasUsers = false
            try file.forEach(in: "authUsers") { _, _ in hasUsers = true }
            if hasUsers { workspace.warn("\(path): etcd's users and roles are not restored") }
            rows = ExternalSorter(scratch: workspace.scratch)
            keyspaces = [try Self.load(file, into: rows, keyspace, workspace)]
        } catch let error
            where error is BoltError || error is DecodingFailure || error is BinaryDecodingError
        {
            throw BackupProblem(.malformed, object: path, "is not a valid etcd snapshot: \(error)")
        }
    }

    /// etcd appends the database's SHA-256. A copy of `member/snap/db` has none.
    private static func checkedHash(
        _ size: Int, _ read: BoltReader.Read, _ path: String, _ workspace: Workspace
    ) throws -> String {
        let end = size % 512 == 32 ? size - 32 : size
        let hasher = try RunningSHA256()
        for offset in stride(from: 0, to: end, by: 1 << 20) {
            try hasher.update(try read(offset, min(1 << 20, end - offset)))
        }
        let hash = try hasher.finish()
        if end == size {
            workspace.warn("\(path) has no SHA-256 at its end, so damage may go unnoticed")
        } else if try read(end, 32) != hash {
            throw BackupProblem(
                .altered, object: path, "altered: the SHA-256 at its end does not match")
        }
        return Hex.encode(hash)
    }

    private static func position(_ key: ArraySlice<UInt8>) throws(DecodingFailure) -> (
        Revision, sub: UInt32
    ) {
        var reader = ByteReader(key)
        let revision = try reader.readBigEndian(Int64.self, "revision")
        _ = try reader.read(UInt8.self, "separator")
        guard revision >= 0, revision < 1 << 62,
            let sub = UInt32(exactly: try reader.readBigEndian(Int64.self, "subRevision"))
        else { throw .invalid(field: "revision", offset: 0) }
        return (Revision(revision), sub)
    }

    private static func load(
        _ file: BoltReader, into rows: ExternalSorter, _ id: KeyspaceID, _ workspace: Workspace
    ) throws -> RestoredKeyspace {
        // A compaction that was scheduled is finished here, as etcd would at its start.
        var floor = Revision.none
        try file.forEach(in: "meta") { key, value in
            if key.reversed().starts(with: "CompactRev".utf8.reversed()) {
                floor = max(floor, try position(value).0)
            }
        }
        let all = ExternalSorter(scratch: workspace.scratch)
        var revision = max(floor, .initial)
        try file.forEach(in: "key") { key, value in
            let version = try self.version(key, try Mvccpb_KeyValue(serializedBytes: Bytes(value)))
            revision = max(revision, version.modRevision)
            try all.add(key: version.key[...], value: VersionRow.encode(version)[...])
            workspace.progress("reading etcd's versions", all.count, of: 0)
        }
        var keyspace = RestoredKeyspace(
            id: id,
            point: RestoreCommand.Point(
                revision: revision, compactRevision: floor,
                historyFloor: id.retainsAllVersions && floor > .none ? floor : nil),
            metadata: KeyspaceMetadata(leases: try leases(in: file)), rowCount: 0,
            digest: LogicalDigest(), replicas: id.isPlaced ? 3 : nil)
        let cursor = try all.cursor()
        var next = try cursor.next()
        var liveKey: ArraySlice<UInt8>?
        while var value = next?.value {
            let row = try RowView(taking: &value)
            next = try cursor.next()
            // An export has such a tombstone for an expunged key.
            if row.isDeletion, liveKey != row.key { continue }
            liveKey = row.isDeletion ? nil : row.key
            if row.modRevision <= floor {
                if row.isDeletion { continue }
                if var later = next?.value, next?.key == row.key,
                    try RowView(taking: &later).modRevision <= floor
                {
                    continue
                }
            }
            try rows.add(key: row.key, value: row.encoded)
            keyspace.rowCount += keyspace.digest.add(rows: row.encoded)
        }
        return keyspace
    }

    /// etcd keeps no times, so every version has the timestamp zero.
    private static func version(_ key: ArraySlice<UInt8>, _ value: Mvccpb_KeyValue)
        throws(DecodingFailure) -> RecordVersion
    {
        let (revision, sub) = try position(key)
        let isDeletion = key.count == 18
        guard revision > .initial, !value.key.isEmpty,
            isDeletion || value.createRevision > 0 && value.version > 0
        else {
            throw .invalid(field: "key", offset: 0)
        }
        let record = Record(
            key: Bytes(value.key), value: Bytes(value.value),
            createRevision: Revision(value.createRevision),
            modRevision: revision, version: value.version, lease: value.lease, timestamp: .zero)
        return RecordVersion(
            key: record.key, modRevision: revision, subRevision: sub, timestamp: .zero,
            kind: isDeletion ? .deletion : .put(record))
    }

    /// The fields of `leasepb.Lease` are varints: 1 is the ID, and 2 the granted seconds.
    private static func leases(in file: BoltReader) throws -> [Lease] {
        var leases: [LeaseID: Lease] = [:]
        try file.forEach(in: "lease") { _, value in
            var (reader, fields) = (ByteReader(value), [UInt64: Int64]())
            while reader.remaining > 0 {
                let tag = try reader.readVarint("lease")
                fields[tag] = Int64(bitPattern: try reader.readVarint("lease"))
            }
            guard let id = fields[1 << 3].map(LeaseID.init), id != .none,
                leases.count < KeyspaceMetadata.leasesMax
            else {
                throw DecodingFailure.invalid(field: "lease", offset: 0)
            }
            leases[id] = Lease(
                id: id, seconds: min(max(fields[2 << 3] ?? 1, 1), Lease.secondsMax),
                generation: .zero)
        }
        return Array(leases.values)
    }

    package func rows(of keyspace: KeyspaceID, skippingThrough key: Bytes?) throws -> any RowStream
    {
        try MergedRows(nil, changes: try rows.cursor())
    }
}
