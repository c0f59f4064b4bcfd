import AccessModel
import FHIRCore
import FHIRDatabase
import FHIRSearch
import FHIRServer
import FHIRValidation
import JSON
import NHSRecords
import NHSStore
import RecordModel

extension LocatorAPI {
    /// The description has no paging, so a search whose pointers take more is an error.
    private static let resultBytesMax = 16 << 20

    func read(_ id: String, _ call: Call) throws -> FacadeOperation.Handler {
        if side == .producer { try call.requireOwn(id) }
        return { store, _ in
            let hints = ReadHints(needsRegistry: true)
            let (pointer, patient) = try await store.read(hints: hints) { view in
                guard let pointer = try StoredPointer(id: id, in: view) else {
                    throw Self.notFound(id)
                }
                try call.require(type: pointer.type)
                return (pointer, try view.patient(pointer.subject))
            }
            store.warnIfInvalidated(patient)
            return FacadeResponse(
                200, store.disclose(pointer.resource, about: patient) { Pointer.shown($0.rendered) }
            )
        }
    }

    func search(_ call: Call) throws -> FacadeOperation.Handler {
        { store, body in
            let request = call.request
            let isPost = request.method == "POST"
            let query = try PointerQuery(
                isPost
                    ? PointerQuery.parameters(in: JSONValue(body: body, .badRequest))
                    : request.query, side: side,
                code: side == .consumer && !isPost ? .invalidParameter : .badRequest)
            for type in query.types ?? [] { try call.require(type: type) }
            let hints = ReadHints(patient: query.subject)
            let (found, patient) = try await store.read(hints: hints) { view in
                let patient = try view.patient(query.subject)
                let numbers = patient.identity?.numbers ?? [query.subject]
                return (try pointers(query, of: numbers, call, in: view), patient)
            }
            store.warnIfInvalidated(patient)
            let entries = found.reversed().map { resource -> JSONValue in
                [
                    "fullUrl": .string("\(request.base)/DocumentReference/\(resource.id)"),
                    "resource": store.disclose(resource, about: patient) {
                        Pointer.shown($0.rendered)
                    },
                ]
            }
            let link: JSONValue = [
                "relation": "self",
                "url": .string("\(request.base)/DocumentReference?\(query.text)"),
            ]
            let bundle: JSONValue = [
                "resourceType": "Bundle", "type": "searchset", "total": .number("\(found.count)"),
                "link": [link],
            ]
            return FacadeResponse(
                200, bundle.with("entry", items: query.isCountOnly ? [] : entries))
        }
    }

    /// In the order in which they were last written.
    private func pointers(
        _ query: PointerQuery, of numbers: [String], _ call: Call, in view: FacadeView
    ) throws -> [SealedResource] {
        // The first also finds the numbers that are merged with this one.
        let parameters: [(name: String, value: String)] = [
            ("subject:identifier", "\(NHSNumber.system)|\(query.subject)"),
            ("_tag", "\(Pointer.tag.system)|\(Pointer.tag.code)"),
        ]
        var (found, bytes) = ([SealedResource](), 0)
        try view.forEach("DocumentReference", matching: parameters) { resource in
            guard let pointer = StoredPointer(resource), pointer.matches(query, numbers: numbers),
                call.types?.contains(pointer.type) != false,
                side == .consumer || pointer.custodian == call.organisation
            else { return }
            found.append(resource)
            bytes += resource.byteCount
            guard bytes <= Self.resultBytesMax else {
                throw ServiceError(
                    .badRequest,
                    "The pointers take more than \(Self.resultBytesMax) bytes. Search by type or category"
                )
            }
        }
        // Positions have an order only within a partition.
        return numbers.count == 1
            ? found : found.sorted { $0.timestamp < $1.timestamp }
    }
}
