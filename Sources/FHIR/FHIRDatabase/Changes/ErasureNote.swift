import FHIRCore
import FHIRSearch
import JSON
import Primitives
import RecordModel
import RecordStore

/// Erases a resource, and leaves a note of who could see it and what it linked to, so that its followers, and no others,
/// are told. `RetentionRule.erasureNotes` erases the record `$erased/KEY` in turn (docs/formats/fhir-records.md).
struct ErasureNote: PartitionCall {
    static let kind = PartitionCallKind.erasureNote
    /// The newest versions that are examined, and the size of a note. Beyond these, a part of it is lost.
    private static let versionsMax: Int = 1_000
    private static let versionBytesMax: Int = 64 << 20
    private static let bytesMax: Int = 256 << 10
    /// A link to one of these would tell of a patient's treatment, so it is not kept.
    static let treatments: Set<String> = [
        "DeviceDefinition", "Medication", "MedicationKnowledge", "Substance",
    ]
    private static let lost = JSONObject(["lost": true])

    /// The resource's key.
    var erased: Bytes

    private static func key(_ key: Bytes) -> Bytes { RetentionRecords.erasurePrefix + key }

    /// - Returns: the number of versions that were erased.
    func run(on partition: Partition) async throws -> Int {
        let db: Database = partition.db.asServer(.policyFacts).passingHolds
        let own = Partition(
            db: db, number: partition.number, records: partition.records, caches: partition.caches)
        let (note, count): (Bytes, Int) = try await own.withView { try self.note(in: $0, db) }
        guard count > 0 else { return try await partition.erase(erased) }
        let key: Bytes = Self.key(erased)
        let checksum = RecordChecksum.of(key: key, value: note, contentType: [], terms: [])
        _ = try await own.execute(
            TxnRequest(success: [.put(PutRequest(key: key, value: note, checksum: checksum))]))
        let all: Int = try await partition.erase(erased)
        // A version has been written in between, or the note was incomplete anyway.
        if all > count { _ = try await partition.erase(key) }
        return all
    }

    /// - Returns: also the number of versions that it describes.
    private func note(in view: SearchView, _ db: Database) throws -> (Bytes, Int) {
        let page: HistoryPage = try view.reader.history(
            of: erased, below: nil, limit: Self.versionsMax, bytesMax: Self.versionBytesMax)
        let versions: [RecordVersion] = page.versions.filter { !$0.isExpunge }
        var (note, seen): (Bytes, Set<Bytes>) = ([], [])
        for version in versions where version.content != nil {
            var filings: [JSONObject] = [Self.lost]
            if note.count < Self.bytesMax, let resource = Resource(version: version) {
                filings = try Self.withholdings(of: resource, in: view, db).map {
                    var filing: JSONObject = Self.filing(of: resource, db)
                    filing["withheld"] = .object($0)
                    return filing
                }
            }
            for text in filings.map({ JSONValue.object($0).serialized() })
            where seen.insert(text).inserted {
                if !note.isEmpty { note += ",".utf8 }
                note += text
            }
        }
        return (Bytes("[".utf8) + note + "]".utf8, versions.count)
    }

    /// The version with nothing but the elements that scopes test most, and its links within a record.
    private static func filing(of resource: Resource, _ db: Database) -> JSONObject {
        let tree: JSONObject = resource.tree
        var filing: JSONObject = references(in: .object(tree))?.object ?? JSONObject()
        filing["meta"] = tree["meta"]?["security"].map { ["security": $0] }
        filing["category"] = tree["category"].map { only(["coding", "system", "code"], of: $0) }
        if let name = ["Binary": "securityContext", "Provenance": "target"][resource.key.type] {
            filing[name] = tree[name].map {
                only(["reference", "type", "identifier", "system", "value"], of: $0)
            }
        }
        let bases: [String] = db.settings.localBases("") + db.otherNames.urls + ["/" + db.mount]
        let links: [ResourceURL] = Filing(tree).sharedLinks(localTo: bases)
        filing["links"] = .array(
            links.filter { !treatments.contains($0.type) }.map {
                ["reference": .string(($0.base.map { $0 + "/" } ?? "") + $0.name)]
            })
        if links.contains(where: { treatments.contains($0.type) }) { filing["hasMore"] = true }
        return filing
    }

    /// The causes for which the record policy withheld a version. Those of a Binary may have changed over time.
    private static func withholdings(of resource: Resource, in view: SearchView, _ db: Database)
        throws -> [JSONObject]
    {
        let filing = Filing(resource.tree)
        func json(_ one: BinaryProtection) throws -> JSONObject {
            var object = JSONObject([
                "labelled": .bool(max(one.label, filing.wholeLabel) != .unrestricted),
                "patients": .array(one.patients.sorted().map(JSONValue.string)),
                "numbers": .array(one.numbers.sorted().map(JSONValue.string)),
            ])
            if !one.isOwned, filing.tree["securityContext"] == nil || !one.awaited.isEmpty {
                object["onlyFor"] = .string(
                    try view.patientRecords.author(ofBinary: filing.id) ?? "")
            }
            return object
        }
        var one = BinaryProtection(isOwned: true)
        guard filing.type == "Binary" else {
            // The Task of a message may have been removed already, so its form decides.
            if db.services.owners.contains(where: {
                $0.role != .registry && $0.claims(filing.type, filing.id, filing.tree)
            }), filing.type != "Bundle" || ["message", "collection"].contains(filing.tree["type"]) {
                (one.patients, one.numbers) = (filing.mentions.ids, filing.mentions.numbers)
            }
            return [try json(one)]
        }
        var (found, before): ([JSONObject], Revision?) = ([], nil)
        let isMigrated: Bool = try view.binaryMigration() == .complete
        if !isMigrated {
            one = try view.patientRecords.protection(
                ofBinary: filing.id, versions: [filing.tree], services: db.services.owners)
            found.append(try json(one))
        }
        repeat {
            let version = try view.lastVersion(of: BinaryProtection.key(filing.id), before: before)
            // A damaged record withheld it from all.
            one = (try? BinaryProtection(version?.content)) ?? BinaryProtection(label: .restricted)
            if isMigrated || version != nil { found.append(try json(one)) }
            before = version.flatMap {
                $0.timestamp > resource.record.timestamp ? $0.modRevision : nil
            }
        } while before != nil
        return found
    }

    private static func only(_ names: Set<String>, of element: JSONValue) -> JSONValue {
        if let items = element.array { return .array(items.map { only(names, of: $0) }) }
        guard let object = element.object else { return element }
        var kept = JSONObject()
        for member in object.members where names.contains(member.name) {
            kept[member.name] = only(names, of: member.value)
        }
        return .object(kept)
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

    /// The remains of the versions before an expunge's marker. They are lost if the note is missing or damaged, and so
    /// are those of a damaged version.
    static func remains(of version: RecordVersion, in given: RecordReader) throws -> [Resource] {
        let reader: RecordReader = given.latest
        func last(_ key: Bytes) throws -> RecordVersion? {
            try reader.history(of: key, limit: 1, before: version.modRevision).first
        }
        var filings: [JSONObject] = [lost]
        // A note from before an earlier marker belongs to that one.
        if version.isExpunge, let note: Record = try last(key(version.key))?.content,
            try note.modRevision > last(version.key)?.modRevision ?? .none, note.matchesChecksum,
            let items: [JSONValue] = (try? JSONParser.parse(note.value))?.array
        {
            filings = items.map { $0.object ?? lost }
        }
        return filings.compactMap { Resource(remains: $0, of: version) }
    }
}

extension Database {
    /// - Returns: the number of versions.
    func erase(_ key: Bytes, in holder: Int) async throws(FHIRFailure) -> Int {
        guard clusterLevel >= .six, ResourceKey(key) != nil else {
            return try await call(ExpungeCall(key: key), in: holder)
        }
        return try await call(ErasureNote(erased: key), in: holder)
    }
}

extension ErasureNote {
    func write(to wire: inout ByteWriter) { wire.put(erased) }

    init(from wire: inout ByteReader) throws { self.init(erased: try wire.take()) }
}
