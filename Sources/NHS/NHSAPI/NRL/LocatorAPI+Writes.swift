import FHIRCore
import FHIRDatabase
import FHIRSearch
import FHIRServer
import JSON
import NHSRecords
import NHSStore
import RecordModel

extension LocatorAPI {
    /// Creates a pointer, and deletes those that it supersedes.
    func create(_ call: Call) throws -> FacadeOperation.Handler {
        { store, bytes in
            let body = try JSONValue(body: bytes, .notWellFormed)
            let pointer = try Self.submitted(body, call)
            for id in pointer.superseded {
                guard ResourceID.isValid(id) else { throw Self.notFound(id) }
                try call.requireOwn(id)
            }
            let receipts = try PointerReceipts(call, body: body)
            let id = store.newID(prefix: "\(call.organisation)-", for: pointer.subject)
            let resource = pointer.created(id: id, date: Moment.instant(microseconds: store.now))
            return try await store.transact { () -> FacadeResponse? in
                let hints = ReadHints(patient: pointer.subject)
                let (earlier, prepared, replaced) = try await store.read(hints: hints) {
                    view -> (String?, ResourceStore.Changes, Supersession) in
                    let patient = try view.patient(pointer.subject).identity
                    if let earlier = try receipts.earlierID(of: pointer, in: view) {
                        return (
                            earlier, .init(),
                            try Supersession(leftBy: pointer, of: patient, in: view)
                        )
                    }
                    try patient?.requireCurrent(pointer.subject, else: .unprocessable)
                    var changes = ResourceStore.Changes()
                    changes.require(patient)
                    try receipts.add(to: &changes, id: id, in: view)
                    return (nil, changes, try Supersession(by: pointer, of: patient, in: view))
                }
                if let earlier {
                    try await replaced.finish(in: store)
                    return Self.created(earlier, pointer, call)
                }
                try await store.check(OrganisationUse.all(in: pointer), else: .unprocessable)
                var changes = prepared
                changes.require(Self.key(id), at: nil)
                try changes.put(resource, type: "DocumentReference", id: id, method: "POST")
                return try await replaced.commit(with: changes, in: store)
                    ? Self.created(id, pointer, call) : nil
            }
        }
    }

    func update(_ id: String, _ call: Call) throws -> FacadeOperation.Handler {
        try call.requireOwn(id)
        return { store, bytes in
            let body = try JSONValue(body: bytes, .notWellFormed)
            let pointer = try Pointer(submitted: body)
            guard pointer.id == id else {
                throw ServiceError(.badRequest, "The pointer's id must be the one in the URL")
            }
            return try await store.transact { () -> FacadeResponse? in
                let hints = ReadHints(patient: pointer.subject)
                let (found, patient) = try await store.read(hints: hints) { view in
                    (
                        try StoredPointer(id: id, in: view),
                        try view.patient(pointer.subject).identity
                    )
                }
                guard let previous = found else { throw Self.notFound(id) }
                try call.require(type: previous.type)
                try patient?.requireCurrent(pointer.subject, else: .unprocessable)
                var changes = ResourceStore.Changes()
                changes.require(patient)
                try previous.replace(with: pointer, in: &changes)
                if try await store.commit(changes) != nil {
                    return FacadeResponse(
                        200,
                        Self.outcome("NRLF-SuccessCode", "RESOURCE_UPDATED", "Resource updated"))
                }
                return nil
            }
        }
    }

    /// Succeeds for a missing pointer too, so that it can be repeated.
    func delete(_ id: String, _ call: Call) throws -> FacadeOperation.Handler {
        try call.requireOwn(id)
        return { store, _ in
            let done = FacadeResponse(
                200, Self.outcome("NRLF-SuccessCode", "RESOURCE_REMOVED", "Resource removed"))
            return try await store.transact { () -> FacadeResponse? in
                guard let pointer = try await store.read({ try StoredPointer(id: id, in: $0) })
                else { return done }
                try call.require(type: pointer.type)
                var changes = ResourceStore.Changes()
                changes.require(Self.key(id), at: pointer.resource.version)
                changes.delete(Self.key(id))
                if try await store.commit(changes) != nil { return done }
                return nil
            }
        }
    }

    private static func submitted(_ body: JSONValue, _ call: Call) throws(ServiceError) -> Pointer {
        let pointer = try Pointer(submitted: body)
        guard pointer.custodian == call.organisation else {
            throw ServiceError(
                .accessDenied,
                "The custodian must be \(call.organisation), the organisation in the request's header"
            )
        }
        try call.require(type: pointer.type)
        return pointer
    }

    private static func created(_ id: String, _ pointer: Pointer, _ call: Call) -> FacadeResponse {
        let (code, display) =
            pointer.superseded.isEmpty
            ? ("RESOURCE_CREATED", "Resource created")
            : ("RESOURCE_SUPERSEDED", "Resource created and resource(s) deleted")
        return FacadeResponse(
            201, outcome("NRLF-ResponseCode", code, display),
            headers: ["Location": "\(call.request.base)/DocumentReference/\(id)"])
    }

    private static func outcome(_ system: String, _ code: String, _ display: String) -> JSONValue {
        let coding: JSONValue = [
            "system": .string("https://fhir.nhs.uk/CodeSystem/" + system), "code": .string(code),
            "display": .string(display),
        ]
        let issue: JSONValue = [
            "severity": "information", "code": "informational", "details": ["coding": [coding]],
            "diagnostics": .string(display),
        ]
        return ["resourceType": "OperationOutcome", "issue": [issue]]
    }
}
