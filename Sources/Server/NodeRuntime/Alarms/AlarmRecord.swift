import Primitives
import RecordModel
import RecordStore
import StoreAPI

/// The cluster's alarms as group 0 holds them (docs/formats/system-records.md).
struct AlarmRecord: Hashable, Sendable {
    static let key = Bytes("alarms".utf8)
    private static let version: UInt8 = 1

    /// In the order in which they were raised; one of a kind for each member.
    var alarms: [Alarm] = []
    /// At which the record was written; `Revision.none` without it.
    var revision = Revision.none

    var forShards: ShardAlarms {
        ShardAlarms(
            revision: revision,
            active: alarms.filter(\.stopsWrites).reduce(into: AlarmSet()) {
                $0.formUnion($1.kind.set)
            })
    }

    static func read(
        _ reader: RecordReader
    ) throws(RecordReadFailure) -> Result<AlarmRecord, NodeError> {
        guard let record = try reader.record(key) else { return .success(AlarmRecord()) }
        do throws(DecodingFailure) {
            return .success(
                AlarmRecord(
                    alarms: try decoded(record.value), revision: record.modRevision))
        } catch {
            return .failure(.storage("cannot decode the alarms in the system keyspace: \(error)"))
        }
    }

    /// Writes these alarms where the record still is what was read.
    func replacing(with alarms: [Alarm]) -> TxnRequest {
        TxnRequest(
            compares: [
                Compare(
                    range: .key(Self.key), relation: .equal, target: .modRevision(revision))
            ],
            success: [.put(PutRequest(key: Self.key, value: Self.encoded(alarms)))])
    }

    static func encoded(_ alarms: [Alarm]) -> Bytes {
        var writer = ByteWriter()
        writer.write(version)
        writer.writeVarint(UInt64(alarms.count))
        for alarm in alarms {
            writer.write(alarm.member.rawValue)
            writer.write(alarm.kind.rawValue)
            writer.write(alarm.cause.rawValue)
        }
        return writer.bytes
    }

    static func decoded(_ bytes: Bytes) throws(DecodingFailure) -> [Alarm] {
        var reader = ByteReader(bytes)
        let version = try reader.read(UInt8.self, "version")
        guard version == Self.version else { throw .unsupportedVersion(UInt64(version)) }
        var alarms: [Alarm] = []
        for _ in 0..<(try reader.readCount("alarms")) {
            let member = NodeID(try reader.read(UInt64.self, "member"))
            let at = reader.offset
            guard let kind = Alarm.Kind(rawValue: try reader.read(UInt8.self, "kind")),
                let cause = Alarm.Cause(rawValue: try reader.read(UInt8.self, "cause"))
            else { throw .invalid(field: "alarm", offset: at) }
            alarms.append(Alarm(member: member, kind: kind, cause: cause))
        }
        try reader.expectEnd()
        return alarms
    }
}

// `Consensus` has types of the same names, for the alarms of one group.
package typealias Alarm = StoreAPI.Alarm
package typealias AlarmChange = StoreAPI.AlarmChange
