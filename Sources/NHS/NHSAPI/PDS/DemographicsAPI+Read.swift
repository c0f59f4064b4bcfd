import FHIRCore
import FHIRSearch
import FHIRServer
import JSON
import NHSRecords
import NHSStore
import RecordModel

extension DemographicsAPI {
    func read(_ number: String, _ call: Call) throws -> FacadeOperation.Handler {
        { store, _ in
            let record = try await store.read { try PatientRecord(number: number, in: $0) }
            return record.response(store)
        }
    }

    func relatedPeople(_ number: String, _ call: Call) throws -> FacadeOperation.Handler {
        { store, _ in
            try await store.read { view in
                let (record, people) = try PatientRecord.withRelatedPeople(number, in: view, store)
                var entries: [Entry] = []
                for person in people {
                    guard let shown = try Self.shown(person, of: record, in: view, store) else {
                        continue
                    }
                    let url =
                        "\(call.request.base)/Patient/\(record.number)/RelatedPerson/\(person.id)"
                    entries.append(Entry(url: url, resource: shown.serialized()))
                }
                return FacadeResponse(
                    200, text: Self.bundle(entries, store),
                    headers: ["ETag": "W/\"\(record.version)\""])
            }
        }
    }

    /// An entry of a searchset.
    struct Entry {
        var url: String
        /// A JSON number.
        var score: String?
        /// Compact JSON.
        var resource: [UInt8]
    }

    /// A searchset, as compact JSON.
    static func bundle(_ entries: [Entry], _ store: ResourceStore) -> [UInt8] {
        var text: [UInt8] = []
        text.reserveCapacity(entries.reduce(128) { $0 + $1.resource.count + 192 })
        func add(_ part: String) { text.append(contentsOf: part.utf8) }
        add(#"{"resourceType":"Bundle","type":"searchset","timestamp":""#)
        add(PatientView.time(microseconds: Int64(clamping: store.now)))
        add(#"","total":"#)
        add(String(entries.count))
        for (index, entry) in entries.enumerated() {
            add(index == 0 ? #","entry":[{"fullUrl":"# : #",{"fullUrl":"#)
            JSONValue.string(entry.url).write(into: &text)
            if let score = entry.score { add(#","search":{"score":\#(score)}"#) }
            add(#","resource":"#)
            text += entry.resource
            add("}")
        }
        add(entries.isEmpty ? "}" : "]}")
        return text
    }

    /// A related person may be a restricted patient, whose address must not leak through a relative's record.
    private static func shown(
        _ person: SealedResource, of record: PatientRecord, in view: FacadeView,
        _ store: ResourceStore
    ) throws -> JSONValue? {
        guard person.label != .invalidated else { return nil }
        var number = person.ownNHSNumber
        let own: ResolvedPatient? = try number.map { try view.relative($0) }
        if let identity = own?.identity { number = identity.currentNumber }
        let isInvalidated = own?.identity != nil && number == nil
        return store.disclose(
            person, about: own ?? record.patient, as: RelatedPersonView.profile,
            atLeast: isInvalidated ? .restricted : .unrestricted
        ) { RelatedPersonView.resource($0.json, number: number) }
    }
}
