import AccessModel
import FHIRSearch
import JSON
import Primitives
import RecordModel

/// The content of a notification, which leaves only after its audit entry has been recorded (decision 0050).
package struct SealedNotification<Content: Sendable>: Sendable {
    package enum Disclosure: Sendable {
        case send(Content)
        case refused(cause: String)
    }

    private let content: Content
    private let key: Bytes
    private let tree: JSONObject?
    private let version: Revision?

    /// - Parameters:
    ///   - tree: the resource that it was made from; nil if there is none.
    ///   - subject: the key of the resource that it tells of, if that is not the one that has changed.
    package init(
        _ content: Content, of change: RecordVersion, tree: JSONObject?, subject: Bytes? = nil
    ) {
        (self.content, self.tree) = (content, tree)
        (key, version) = (subject ?? change.key, subject == nil ? change.modRevision : nil)
    }

    /// Checks the present rights of the Subscription's owners, and audits the notification.
    package func disclose(
        to destination: String, for subscription: Resource, needing right: SubscriptionRight?,
        in db: Database
    ) async throws(FHIRFailure) -> Disclosure {
        guard let gatekeeper = db.gatekeeper else { return .send(content) }
        let owners: [String] = SubscriptionGrants.owners(of: subscription.record)
        switch await gatekeeper.admitNotification(for: owners, needing: right) {
        case .failure(let denial) where denial.kind == .forbidden:
            return .refused(cause: denial.message)
        case .failure(let denial): throw FHIRFailure(denial)
        case .success(let admission):
            let audit = RequestAudit(gatekeeper, admission, on: db)
            audit.noteRead(key, tree, version: version)
            audit.noteRead(subscription)
            let withheld: FHIRFailure? = await audit.flush(
                "notification", isWrite: false, outcome: .done, destination: destination)
            if let withheld { throw withheld }
            return .send(content)
        }
    }
}
