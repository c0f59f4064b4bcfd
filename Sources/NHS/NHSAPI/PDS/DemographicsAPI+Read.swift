import FHIRCore
import FHIRSearch
import FHIRServer
import JSON
import NHSRecords
import RecordModel

extension DemographicsAPI {
    /// A patient with more is an error, because the description has no paging.
    private static let relatedPeopleMax = 200

    func read(_ number: String, _ call: Call) throws -> FacadeOperation.Handler {
        { store, _ in
            let record = try await store.read { try PatientRecord(number: number, in: $0) }
            store.noteRead(record.resource)
            return record.response
        }
    }

    func relatedPeople(_ number: String, _ call: Call) throws -> FacadeOperation.Handler {
        { store, _ in
            try await store.read { view in
                let record = try PatientRecord(number: number, in: view)
                store.noteRead(record.resource)
                var entries: [JSONValue] = []
                for person in try Self.people(of: record, in: view) {
                    guard let shown = try Self.shown(person, in: view) else { continue }
                    store.noteRead(person)
                    let url =
                        "\(call.request.base)/Patient/\(record.number)/RelatedPerson/\(person.key.id)"
                    entries.append(["fullUrl": .string(url), "resource": shown])
                }
                return FacadeResponse(
                    200, Self.bundle(entries, store), headers: ["ETag": "W/\"\(record.version)\""])
            }
        }
    }

    static func bundle(_ entries: [JSONValue], _ store: ResourceStore) -> JSONValue {
        let time: String = PatientView.time(microseconds: Int64(clamping: store.now))
        var members: [JSONObject.Member] = []
        members.reserveCapacity(5)
        members.append(JSONObject.Member("resourceType", "Bundle"))
        members.append(JSONObject.Member("type", "searchset"))
        members.append(JSONObject.Member("timestamp", .string(time)))
        members.append(JSONObject.Member("total", .number(String(entries.count))))
        if !entries.isEmpty { members.append(JSONObject.Member("entry", .array(entries))) }
        return .object(JSONObject(members))
    }

    /// The search also finds those of the records that are merged into this one.
    private static func people(of record: PatientRecord, in view: SearchView) throws -> [Resource] {
        guard record.confidentiality == .unrestricted,
            let criterion = try view.criterion(
                "patient", "Patient/\(record.number)", of: "RelatedPerson")
        else { return [] }
        let found = try view.find("RelatedPerson", [criterion], limit: relatedPeopleMax + 1)
        guard found.hits.count <= relatedPeopleMax, found.stoppedAt == nil else {
            throw ServiceError(
                .tooManyMatches, "The patient has more than \(relatedPeopleMax) related people",
                status: 400)
        }
        return try found.hits.map { try $0.resource(in: view) }
    }

    /// A related person may be a restricted patient, whose address must not leak through a relative's record.
    private static func shown(_ person: Resource, in view: SearchView) throws -> JSONValue? {
        var confidentiality = Demographics.Confidentiality(person.tree)
        guard confidentiality != .invalidated else { return nil }
        var number = RelatedPersonView.number(of: person.tree)
        if let own = try number.flatMap(view.patientRecords.identity(ofNumber:)) {
            number = own.currentNumber
            confidentiality = max(
                confidentiality, own.restriction, number == nil ? .restricted : .unrestricted)
        }
        return RelatedPersonView.resource(
            person.tree, number: number, confidentiality: confidentiality)
    }
}
