import FHIRSearch
import FHIRServer
import JSON
import NHSRecords
import NHSStore
import RecordModel

extension DemographicsAPI {
    func create(_ call: Call) throws -> FacadeOperation.Handler {
        let request = call.request
        try request.requireNoQuery(.additionalProperties)
        try request.requireMediaType(
            ["application/json", "application/fhir+json"], .validationError)
        return { store, bytes in
            let body = try JSONValue(body: bytes, .validationError)
            let (patient, dropped) = try PatientUpdate.create(body, Self.context(call, store))
            let receipt = try Receipt(
                identity: ["pds", request.owner, call.requestID], content: [body])
            var result: Result<FacadeResponse, any Error> = .failure(
                ServiceError(
                    .serviceUnavailable, "Not done: too many creates are waiting. Try again"))
            _ = await allocations.withAdmission {
                do { result = .success(try await Self.register(patient, receipt, store)) } catch {
                    result = .failure(error)
                }
            }
            var response = try result.get()
            response.headers["Location"] = response.body["id"]?.string.map {
                "\(request.base)/Patient/\($0)"
            }
            if !dropped.isEmpty {
                response.headers["Warning"] =
                    "299 - \"Extensions that are not stored: \(dropped.joined(separator: ", "))\""
            }
            return response
        }
    }

    /// Every create changes the block in use, so no other can come between the duplicate check and the commit.
    private static func register(_ patient: JSONValue, _ receipt: Receipt, _ store: ResourceStore)
        async throws
        -> FacadeResponse
    {
        try await store.transact { () -> FacadeResponse? in
            let found: Found<NumberBlocks.Allocation> = try await store.read { view in
                let blocks = try NumberBlocks.stored(in: view)
                if let response = try PatientRecord.repeated(201, receipt, in: view, store) {
                    return .repeated(response)
                }
                try PatientRecord.checkNew(patient, in: view, store)
                try PatientUpdate.checkAllocation(for: patient, at: Int64(clamping: store.now))
                return .new(try NumberBlocks(blocks).allocate(in: view))
            }
            switch found {
            case .repeated(let response): return response
            case .new(let allocation):
                try await store.check(
                    OrganisationUse.all(inPatient: patient, replacing: nil), else: .invalidValue)
                var changes = allocation.changes
                guard let number = allocation.number else {
                    _ = try await store.commit(changes)
                    return nil
                }
                let numbered = PatientUpdate.numbered(patient, number)
                try changes.put(numbered, type: "Patient", id: number, method: "POST")
                receipt.add(to: &changes, id: number)
                guard let version = try await store.commit(changes) else { return nil }
                return PatientRecord.response(
                    201, written: numbered.object ?? JSONObject(), version)
            }
        }
    }
}
