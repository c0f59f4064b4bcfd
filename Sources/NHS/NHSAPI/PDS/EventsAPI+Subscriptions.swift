import FHIRCore
import FHIRSearch
import FHIRServer
import JSON
import NHSRecords
import NHSStore
import Primitives
import RecordModel

/// A subscriber's own subscriptions. Each is the resource `Subscription/ID`.
extension EventsAPI {
    /// Of one subscriber, so that it cannot use up the base's limit. A further create is 400.
    private static let ownMax = 20
    /// Of all subscribers, with those that are off. Beyond it, lists and writes fail.
    private static let storedMax = 5_000
    private static let fhirJSON = ["Content-Type": "application/fhir+json"]

    /// - Parameter id: nil creates a subscription. An update keeps the position of its deliveries.
    static func write(
        _ body: FacadeBody, id: String?, _ request: FacadeRequest, _ store: ResourceStore
    )
        async throws -> FacadeResponse
    {
        let wanted = try EventSubscription(submitted: JSONValue(body: body, .badRequest), id: id)
        guard request.holds(wanted.criteria.right) else { throw denial(wanted.criteria.right) }
        if let practices = wanted.criteria.practices {
            // A mistyped code would get no events, but a closed practice may still have patients.
            for finding in await store.findings(
                of: practices.map { OrganisationUse($0, as: .practice) })
            { store.warn(finding.text) }
        }
        let name = id ?? store.newID()
        return try await store.transact { () -> FacadeResponse? in
            let changes = try await store.read { view in
                let revision = try view.serverRecords().revision
                let stored = try id.map { try own($0, request, in: view) }
                let others = try all(of: request, in: view).filter { $0.resource.id != name }
                if let same = others.first(where: { $0.overlaps(wanted) }) {
                    throw ServiceError(
                        .badRequest,
                        "A matching subscription already exists with id: \(same.resource.id)",
                        status: 409)
                }
                guard stored != nil || others.count < ownMax else {
                    throw ServiceError(
                        .badRequest,
                        "A subscriber may have at most \(ownMax) subscriptions: delete one")
                }
                var changes = ResourceStore.Changes()
                changes.require(prefix: Bytes("Subscription/".utf8), unchangedSince: revision)
                try changes.put(
                    subscription: wanted.resource, id: name, by: request, replacing: stored)
                return changes
            }
            guard try await store.commit(changes) != nil else { return nil }
            guard id == nil else { return FacadeResponse(204, .null) }
            return FacadeResponse(
                201, ["id": .string(name)],
                headers: ["Location": "\(request.base)/subscriptions/\(name)"])
        }
    }

    static func read(_ id: String, _ request: FacadeRequest, _ store: ResourceStore) async throws
        -> FacadeResponse
    {
        let stored = try await store.read { try own(id, request, in: $0) }
        return FacadeResponse(200, shown(stored, store), headers: fhirJSON)
    }

    /// As the description has it, an entry is the Subscription itself.
    static func list(_ request: FacadeRequest, _ store: ResourceStore) async throws
        -> FacadeResponse
    {
        let stored = try await store.read { try all(of: request, in: $0) }
        let bundle: JSONValue = [
            "resourceType": "Bundle", "type": "searchset",
            "link": [["relation": "self", "url": .string("\(request.base)/subscriptions")]],
            "entry": .array(stored.map { shown($0, store) }),
        ]
        return FacadeResponse(200, bundle, headers: fhirJSON)
    }

    static func delete(_ id: String, _ request: FacadeRequest, _ store: ResourceStore) async throws
        -> FacadeResponse
    {
        try await store.transact { () -> FacadeResponse? in
            let record = try await store.read { try own(id, request, in: $0).resource }
            var changes = ResourceStore.Changes()
            changes.require(record.key, at: record.version)
            changes.delete(record.key)
            if try await store.commit(changes) != nil { return FacadeResponse(204, .null) }
            return nil
        }
    }

    private static func shown(_ stored: FacadeSubscription, _ store: ResourceStore) -> JSONValue {
        EventSubscription.shown(store.disclose(stored), isDelivered: stored.isDelivered)
    }

    /// - Throws: the same 404 for another subscriber's as for a missing one.
    private static func own(_ id: String, _ request: FacadeRequest, in view: FacadeView) throws
        -> FacadeSubscription
    {
        guard let stored = try FacadeSubscription(id: id, of: request, in: view),
            stored.isForEvents
        else { throw ServiceError(.notFound, "You have no subscription with the ID \(id)") }
        return stored
    }

    private static func all(of request: FacadeRequest, in view: FacadeView) throws
        -> [FacadeSubscription]
    {
        guard
            let found = try view.find(
                "Subscription", "criteria", EventSubscription.criteriaPrefix, countMax: storedMax)
        else {
            throw ServiceError(
                .serviceUnavailable,
                "The base stores too many event subscriptions. An administrator must delete those that are off"
            )
        }
        return try found.compactMap { try FacadeSubscription($0, of: request, in: view) }
            .filter(\.isForEvents).sorted {
                $0.resource.createRevision < $1.resource.createRevision
            }
    }
}
