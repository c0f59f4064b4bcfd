import FHIRCore
import FHIRDatabase
import FHIRSearch
import JSON
import Primitives

/// The marks that a notification tells of, as they are when it is sent.
struct NotifiedMarks: Sendable {
    private var reasons: [RecoveryHold.Reason] = []

    /// - Parameter key: of the resource that the notification is about.
    init(on key: Bytes, in view: SearchView) throws {
        guard view.holdReads != nil,
            let resource = try view.asServer(.patientLookup, { try view.resource(key) })
        else { return }
        self = try NotifiedMarks(on: resource, isEvent: true, in: view)
        if try view.awaitsReview(resource) { reasons.append(.mergeWrite) }
    }

    /// For a version that may be about another patient than the newest.
    ///
    /// - Parameter isEvent: a service's events report an invalidation themselves.
    init(on resource: Resource, isEvent: Bool = false, in view: SearchView) throws {
        reasons = try view.notices(
            on: Database.patients(of: resource.tree), withInvalidation: !isEvent
        ).filter { $0.tags(resource.key.type) }
    }

    func added(toResource resource: JSONValue) -> JSONValue {
        guard !reasons.isEmpty, let tree = resource.object else { return resource }
        return .object(RecoveryHold.tagging(tree, with: reasons))
    }

    /// As extension attributes of a CloudEvent, which cannot be lists.
    func added(toEvent event: JSONValue) -> JSONValue {
        guard !reasons.isEmpty, var tree = event.object else { return event }
        tree["marks"] = .string(reasons.map(\.rawValue).joined(separator: ","))
        tree["warning"] = .string(reasons.map(\.notice).joined(separator: ". "))
        return .object(tree)
    }
}
