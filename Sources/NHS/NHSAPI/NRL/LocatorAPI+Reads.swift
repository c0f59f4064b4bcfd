import AccessModel
import FHIRCore
import FHIRDatabase
import FHIRSearch
import FHIRServer
import FHIRValidation
import JSON
import NHSRecords
import RecordModel

extension LocatorAPI {
    /// The description has no paging, so a search whose pointers take more is an error.
    private static let resultBytesMax = 16 << 20

    func read(_ id: String, _ call: Call) throws -> FacadeOperation.Handler {
        if side == .producer { try call.requireOwn(id) }
        return { store, _ in
            let (pointer, resource, patient) = try await store.read { view in
                guard let (pointer, resource) = try Self.pointer(id, in: view) else {
                    throw Self.notFound(id)
                }
                try call.require(type: pointer.type)
                return (
                    pointer, resource, try view.patientRecords.identity(ofNumber: pointer.subject)
                )
            }
            store.noteRead(resource)
            return FacadeResponse(200, store.shown(pointer.shown, of: patient))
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
            let (found, patient) = try await store.read { view in
                let patient = try view.patientRecords.identity(ofNumber: query.subject)
                return (
                    try pointers(query, of: patient?.numbers ?? [query.subject], call, in: view),
                    patient
                )
            }
            for each in found { store.noteRead(each.resource) }
            let entries = found.reversed().map { pointer, resource -> JSONValue in
                [
                    "fullUrl": .string("\(request.base)/DocumentReference/\(resource.key.id)"),
                    "resource": store.shown(pointer.shown, of: patient),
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
        _ query: PointerQuery, of numbers: [String], _ call: Call, in view: SearchView
    ) throws -> [(
        pointer: Pointer, resource: Resource
    )] {
        // The first also finds the numbers that are merged with this one.
        let criteria = try [
            ("subject:identifier", "\(NHSNumber.system)|\(query.subject)"),
            ("_tag", "\(Pointer.tag.system)|\(Pointer.tag.code)"),
        ].compactMap { try view.criterion($0, $1, of: "DocumentReference") }
        var (found, bytes) = ([(pointer: Pointer, resource: Resource)](), 0)
        for hit in try view.findAll("DocumentReference", criteria) {
            let resource = try hit.resource(in: view)
            guard let pointer = Pointer(stored: resource.rendered),
                query.matches(pointer, numbers: numbers),
                call.types?.contains(pointer.type) != false,
                side == .consumer || pointer.custodian == call.organisation
            else { continue }
            found.append((pointer, resource))
            bytes += resource.record.value.count
            guard bytes <= Self.resultBytesMax else {
                throw ServiceError(
                    .badRequest,
                    "The pointers take more than \(Self.resultBytesMax) bytes. Search by type or category"
                )
            }
        }
        // Positions have an order only within a partition.
        return numbers.count == 1
            ? found : found.sorted { $0.resource.record.timestamp < $1.resource.record.timestamp }
    }
}
