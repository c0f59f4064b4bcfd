import AccessModel
import FHIRSearch
import FHIRServer
import JSON
import NHSRecords
import NHSStore
import RecordModel

extension DemographicsAPI {
    /// The result of a write's read phase.
    enum Found<Value: Sendable>: Sendable {
        case repeated(FacadeResponse)
        case new(Value)
    }

    func update(_ number: String, _ call: Call) throws -> FacadeOperation.Handler {
        let request = call.request
        let expected = try Self.version(request.header("If-Match"))
        try request.requireMediaType(["application/json-patch+json"], .unsupportedService)
        return { store, bytes in
            let body = try JSONValue(body: bytes, .invalidUpdate)
            let patch = try PatientPatch(body)
            // Without If-Match, because a client may read the patient again before it repeats the request.
            let receipt = try Receipt(
                identity: ["pds", request.owner, call.requestID], content: [.string(number), body])
            var mayStrand = false
            var response = try await store.transact { () -> FacadeResponse? in
                let found: Found<PatientRecord> = try await store.read { view in
                    try PatientRecord.repeated(200, receipt, ifMatch: expected, in: view, store)
                        .map(Found.repeated)
                        ?? .new(try PatientRecord(number: number, in: view))
                }
                switch found {
                case .repeated(let response):
                    mayStrand = Self.mayStopPrescriptions(body)
                    return Self.warned(response, request)
                case .new(let record):
                    let patient = try record.patched(
                        by: patch, expecting: expected, Self.context(call, store))
                    try await store.check(
                        record.organisations(addedBy: patient), else: .invalidValue)
                    var changes = ResourceStore.Changes()
                    changes.require(record.patient.identity, replacing: record.resource)
                    try changes.put(
                        .object(patient), type: "Patient", id: record.number, method: "PATCH",
                        madeFrom: record.resource)
                    receipt.add(to: &changes, id: record.number)
                    guard let version = try await store.commit(changes) else { return nil }
                    mayStrand = record.stopsPrescriptions(patient)
                    return Self.warned(
                        PatientRecord.response(200, written: patient, version), request)
                }
            }
            if mayStrand {
                let warnings: [EPSWarning] = await store.exceptionWarnings(ofPatient: number)
                response.body = store.warned(response.body, warnings)
            }
            return response
        }
    }

    /// For a repeated request, whose patch no longer shows what it has changed.
    private static func mayStopPrescriptions(_ patch: JSONValue) -> Bool {
        patch.items("patches").contains { operation in
            let path: String = operation["path"]?.string ?? ""
            return path.hasPrefix("/deceased")
                || path.hasPrefix("/extension") && operation["op"] == "remove"
        }
    }

    static func context(_ call: Call, _ store: ResourceStore) -> UpdateContext {
        UpdateContext(now: Int64(clamping: store.now), isByPatient: call.mode == .patient) {
            String(store.newID().filter { $0 != "-" }.suffix(12)).uppercased()
        }
    }

    private static func version(_ header: String?) throws(ServiceError) -> Revision {
        guard let header, header.hasPrefix("W/\""), header.hasSuffix("\""),
            case let digits = header.dropFirst(3).dropLast(), digits.isDigits,
            let version = Int64(digits)
        else {
            throw ServiceError(
                .preconditionFailed,
                "The header If-Match must hold the patient's ETag, such as W/\"2\"")
        }
        return Revision(version)
    }

    private static func warned(_ response: FacadeResponse, _ request: FacadeRequest)
        -> FacadeResponse
    {
        var response = response
        if request.header("X-Sync-Wait") != nil {
            response.headers["Warning"] =
                #"299 - "X-Sync-Wait is not supported; the server's own timeout applies""#
        }
        return response
    }
}
