import BoltFile
import struct Foundation.Data
import Primitives
import RecordModel
import RecordStore
import SwiftProtobuf
import WireProtocol

/// A keyspace as the database file of an etcd that holds the same (docs/formats/etcd-snapshot.md). The
/// keyspace is gone through twice, first for the number of pages, then for the pages.
///
/// Of one thread, which waits for the disk.
struct EtcdDatabase {
    /// What etcd makes at its first start, in the order of the file.
    private enum Bucket: String, CaseIterable {
        case alarm, auth, authRoles, authUsers, cluster, key, lease, members
        case removedMembers = "members_removed"
        case meta
    }

    private static let leasesAtOnce = 1000

    private let reader: RecordReader
    private var versions: RevisionOrder

    init(_ reader: RecordReader) throws(RecordReadFailure) {
        self.reader = reader
        versions = try reader.versionsInOrder { Self.value(of: $0).count }
    }

    /// Called at short intervals, with the file and a number of bytes that it will have at least, which
    /// is known long before its size. What it throws ends the work.
    typealias Pause = (_ bytesMin: Int, _ file: inout BoltWriter) throws -> Void

    /// Gives the file all there is.
    mutating func write(to file: inout BoltWriter, pause: Pause) throws {
        versions.rewind()
        for bucket in Bucket.allCases {
            file.begin(Bytes(bucket.rawValue.utf8))
            switch bucket {
            case .key: try writeVersions(to: &file, pause)
            case .lease: try writeLeases(to: &file, pause)
            case .meta: writeFloor(to: &file)
            // Of this cluster's members and users a new one must know nothing.
            case .alarm, .auth, .authRoles, .authUsers, .cluster, .members, .removedMembers: break
            }
            file.end()
        }
        file.finish()
        try pause(versions.bytesFound, &file)
    }

    private mutating func writeVersions(to file: inout BoltWriter, _ pause: Pause) throws {
        while true {
            switch try versions.next() {
            case .end: return
            case .searching: break
            case .version(let place):
                let key = Self.key(place.revision, place.subRevision, isDeletion: place.isDeletion)
                if file.isMeasuring {
                    file.add(key, valueBytes: place.size)
                } else {
                    file.add(key, Self.value(of: try versions.version(at: place)))
                }
            }
            try pause(versions.bytesFound, &file)
        }
    }

    /// In the order of their ids as unsigned numbers.
    private func writeLeases(to file: inout BoltWriter, _ pause: Pause) throws {
        for ids in [LeaseID(0)...LeaseID(.max), LeaseID(.min)...LeaseID(-1)] {
            var first = ids.lowerBound
            while true {
                let leases = try reader.leases(from: first, limit: Self.leasesAtOnce)
                for lease in leases where ids.contains(lease.id) {
                    file.add(Self.key(of: lease), Self.value(of: lease))
                }
                try pause(versions.bytesFound, &file)
                guard let last = leases.last?.id, last < ids.upperBound else { break }
                first = LeaseID(last.rawValue + 1)
            }
        }
    }

    private func writeFloor(to file: inout BoltWriter) {
        // etcd resumes at its newest row or its floor. Right after a restore no row has the current
        // revision, and etcd would issue the skipped ones again.
        let isJustRestored = reader.skippedRevisions.end == reader.revision
        let revision = isJustRestored ? reader.revision : reader.compactRevision
        guard revision > .none else { return }
        let floor = Self.key(revision, 0, isDeletion: false)
        // Begun and done: what the floor hides is not in the file.
        for name in ["finishedCompactRev", "scheduledCompactRev"] {
            file.add(Bytes(name.utf8), floor)
        }
    }
}

// What stands in the buckets: etcd's `mvcc/revision.go`, `mvccpb.KeyValue` and `leasepb.Lease`.
extension EtcdDatabase {
    static func key(_ revision: Revision, _ subRevision: UInt32, isDeletion: Bool) -> Bytes {
        var key = ByteWriter(reserving: 18)
        key.writeBigEndian(revision.rawValue)
        key.write(UInt8(ascii: "_"))
        key.writeBigEndian(Int64(subRevision))
        if isDeletion { key.write(UInt8(ascii: "t")) }
        return key.bytes
    }

    static func value(of version: RecordVersion) -> Bytes {
        var value = Mvccpb_KeyValue()
        switch version.kind {
        case .put(let record): value = Mvccpb_KeyValue(record)
        case .deletion: value.key = Data(version.key)
        }
        do {
            return try value.serializedBytes()
        } catch {
            preconditionFailure("a message without required fields is not encoded: \(error)")
        }
    }

    static func key(of lease: Lease) -> Bytes {
        var key = ByteWriter(reserving: 8)
        key.writeBigEndian(lease.id.rawValue)
        return key.bytes
    }

    /// Fields 1 to 3, all of them `int64`: ID, TTL, RemainingTTL.
    static func value(of lease: Lease) -> Bytes {
        var value = ByteWriter(reserving: 24)
        for (field, number) in [
            (UInt8(1), lease.id.rawValue), (2, lease.seconds), (3, lease.remainingSeconds),
        ] where number != 0 {
            value.write(field << 3)
            value.writeVarint(UInt64(bitPattern: number))
        }
        return value.bytes
    }
}
