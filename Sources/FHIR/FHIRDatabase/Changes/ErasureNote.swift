import FHIRCore
import FHIRSearch
import JSON
import Primitives
import RecordModel
import RecordStore

/// Says in whose records an expunged resource was, so that the followers of those patients, and no others, are told.
///
/// It has only the references to patients and the security labels. The record `$erased/KEY` is deleted as soon as it has
/// been written, so it lasts as long as the expunge's own marker: until retention removes both from the history.
struct ErasureNote: PartitionCall {
    static let kind = PartitionCallKind.erasureNote
    /// The newest versions that are examined, and the different filings that are kept.
    private static let versionsMax: Int = 1_000
    private static let filingsMax: Int = 16
    private static let bytesMax: Int = 64 << 20

    /// The resource's key.
    var erased: Bytes

    private static func key(_ key: Bytes) -> Bytes { Bytes("$erased/".utf8) + key }

    /// Writes the note, before the resource is expunged.
    ///
    /// - Returns: false if the resource has never named a patient.
    func run(on partition: Partition) async throws -> Bool {
        let filings: [JSONValue] = try await partition.withReader { reader in
            var found: [JSONValue] = []
            for version in try reader.history(
                of: erased, below: nil, limit: Self.versionsMax, bytesMax: Self.bytesMax
            ).versions where found.count < Self.filingsMax {
                guard let tree = Resource(version: version)?.tree,
                    var filing = Self.references(in: .object(tree))?.object
                else { continue }
                filing["meta"] = tree["meta"]?["security"].map { ["security": $0] }
                if !found.contains(.object(filing)) { found.append(.object(filing)) }
            }
            return (found, 0)
        }
        guard !filings.isEmpty else { return false }
        let put = PutRequest(key: Self.key(erased), value: JSONValue.array(filings).serialized())
        for operation in [
            Operation.put(put), .deleteRange(DeleteRangeRequest(range: .key(put.key))),
        ] {
            _ = try await partition.execute(TxnRequest(success: [operation]))
        }
        return true
    }

    /// The element with nothing but its references to patients; nil if it has none.
    private static func references(in element: JSONValue) -> JSONValue? {
        if let items = element.array {
            let kept: [JSONValue] = items.compactMap(references)
            return kept.isEmpty ? nil : .array(kept)
        }
        guard let object = element.object else { return nil }
        var kept = JSONObject()
        kept["reference"] = object["reference"]?.string.map(JSONValue.string)
        if let identifier = object["identifier"]?.object {
            kept["identifier"] = [
                "system": identifier["system"] ?? "", "value": identifier["value"] ?? "",
            ]
        }
        let mentions = PatientMentions(in: JSONObject(["subject": .object(kept)]))
        if mentions.numbers.isEmpty { kept["identifier"] = nil }
        if !mentions.ids.isEmpty || !mentions.numbers.isEmpty { return .object(kept) }
        kept = JSONObject()
        for member in object.members where member.name != "contained" {
            kept[member.name] = references(in: member.value)
        }
        return kept.members.isEmpty ? nil : .object(kept)
    }

    /// Stand-ins for the versions before an expunge's marker, or for a damaged version. The last has only the id.
    static func remains(of version: RecordVersion, in reader: RecordReader) throws -> [Resource] {
        guard let name = ResourceKey(version.key) else { return [] }
        // A second expunge of an id erases the marker of the first.
        let filings: [JSONValue] = try reader.latest.history(
            of: key(version.key), limit: filingsMax, before: version.modRevision
        ).compactMap(\.content).flatMap { (try? JSONParser.parse($0.value))?.array ?? [] }
        return (filings.compactMap(\.object) + [JSONObject()]).compactMap { filing in
            var tree: JSONObject = filing
            (tree["resourceType"], tree["id"]) = (.string(name.type), .string(name.id))
            let record = Record(
                key: version.key, value: JSONValue.object(tree).serialized(),
                createRevision: version.modRevision, modRevision: version.modRevision, version: 1,
                timestamp: version.timestamp, terms: [])
            return Resource(record, position: version.position)
        }
    }
}

extension ErasureNote {
    func write(to wire: inout ByteWriter) { wire.put(erased) }

    init(from wire: inout ByteReader) throws { self.init(erased: try wire.take()) }
}
