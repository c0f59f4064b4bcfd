import AccessModel
import FHIRCore
import FHIRDatabase
import FHIRSearch
import JSON
import Primitives
import RecordModel

/// A stored Subscription, for a facade that lets its callers manage their own.
package struct FacadeSubscription: Sendable {
    package let resource: SealedResource
    /// False if it has no cursor: it is off, or it was put back without one.
    package let isDelivered: Bool

    /// nil if there is none, or the caller is not its creator. With authentication off, every caller counts as that.
    package init?(id: String, of caller: FacadeRequest, in view: FacadeView) throws {
        let key = KeptResource.key("Subscription", id)
        try view.prefetch([key])
        let held = try view.holds(on: key).reasons
        guard held.isEmpty else { throw FHIRFailure.held(key, for: held) }
        guard let resource = try view.resource(key) else {
            return nil
        }
        try self.init(resource, of: caller, in: view)
    }

    package init?(_ resource: SealedResource, of caller: FacadeRequest, in view: FacadeView) throws
    {
        guard
            caller.grant.isUnrestricted
                || resource.unscreened.record.terms.contains(
                    SubscriptionGrants.term(creator: caller.access))
        else { return nil }
        self.resource = resource
        isDelivered = try view.version(of: SubscriptionCursor.key(resource.id)) != nil
    }
}

extension FacadeRequest {
    fileprivate var access: FHIRAccess { FHIRAccess(grant: grant, actor: actor) }
}

extension ResourceStore.Changes {
    /// Writes a Subscription with the caller as its creator, on condition that the stored one is unchanged.
    package mutating func put(
        subscription: JSONValue, id: String, by caller: FacadeRequest,
        replacing stored: FacadeSubscription?
    ) throws(FHIRFailure) {
        var resource = try KeptResource(
            subscription, type: "Subscription", id: id, method: stored == nil ? .post : .put)
        if !caller.grant.isUnrestricted {
            try resource.addGrants(of: caller.access, replacing: stored?.resource.unscreened.record)
        }
        require(resource.key, at: stored?.resource.version)
        writes.resources.append(resource)
    }
}
