import FHIRCore
import FHIRSearch
import JSON
import Primitives
import RecordModel
import RecordStore

/// Finds the key of one live record of a service, if the partition has any.
struct OwnedRecordCall: PartitionCall {
    static let kind = PartitionCallKind.ownedRecord
    private static let pageBytes: Int = 1 << 20

    /// `RecordOwner.name`.
    var owner: String
    var prefixes: [Bytes]

    func run(on partition: Partition) async throws -> [Bytes] {
        let service: RecordOwner? = partition.db.settings.serviceBases.keys.first {
            $0.name == owner
        }
        for prefix in prefixes {
            var start: Bytes? = prefix
            while let lower = start {
                let range = KeyRange(lower: lower, end: KeyRange.prefix(prefix).end)
                let page: [Record] = try await partition.withReader { reader in
                    // Only access control refuses to read a plain base that is closed.
                    guard reader.isServing else { throw RecordReadFailure.refused(.closed) }
                    var (page, bytes): ([Record], Int) = ([], 0)
                    try reader.forEachRecord(in: range) { record in
                        page.append(record)
                        bytes += record.answerBytes
                        return bytes < Self.pageBytes
                    }
                    return (page, 0)
                }
                for record in page {
                    guard let service, let name = ResourceKey(record.key),
                        let tree = (try? JSONParser.parse(record.value))?.object,
                        !service.claims(name.type, name.id, tree)
                    else { return [record.key] }
                }
                start = page.last.map { $0.key + [0] }
            }
        }
        return []
    }
}

extension OwnedRecordCall {
    func write(to wire: inout ByteWriter) { wire.put(owner, prefixes) }

    init(from wire: inout ByteReader) throws {
        self.init(owner: try wire.take(), prefixes: try wire.take())
    }
}

extension Database {
    /// Whether the named base has a record of the service under one of the prefixes. Needs cluster level 6.
    package func hasRecords(of owner: RecordOwner, under prefixes: [Bytes], inBase name: String)
        async throws(FHIRFailure) -> Bool
    {
        let call = OwnedRecordCall(owner: owner.name, prefixes: prefixes)
        let found: [Bytes] = try await send(
            call, toBase: name, failing: "the service's records cannot be read in base"
        ) { base throws(FHIRFailure) in
            try await base.call(call, inEach: Array(base.layout.all)).values.flatMap(\.self)
        }
        return !found.isEmpty
    }
}
