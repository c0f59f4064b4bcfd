import AccessModel
import FHIRCore
import FHIRDatabase
import FHIRSearch
import JSON
import Primitives
import RecordModel
import RecordStore

/// A facade that gives its own meaning to some `Subscription.criteria` in its base.
package protocol TopicProvider: FHIRFacade {
    /// - Returns: nil for criteria of another form.
    /// - Throws: 422 if they have this facade's form and are invalid.
    func topic(for criteria: String) throws(FHIRFailure) -> SubscriptionTopic?
}

/// Derives CloudEvents from changes. SMART scopes do not confine it.
///
/// Every member must compute the same events for a change, with the same `id`. The `root` of a rule is the server's URL,
/// to which a facade's mount can be appended.
package struct SubscriptionTopic: Sendable {
    /// `subject` is the key of the resource under which it is audited; nil for the one that has changed.
    package typealias Event = (json: JSONValue, subject: Bytes?)
    package typealias Rule = @Sendable (ResourceChange, _ root: String) throws -> [JSONValue]
    package typealias RecordRule = @Sendable (_ value: Bytes, _ root: String) throws -> [Event]

    private enum Source {
        case resources(Rule)
        case record(RecordRule)
    }

    /// As messages name it.
    let type: String
    /// Of the keys that it follows.
    let prefix: Bytes
    let right: SubscriptionRight
    private let source: Source
    private var needsPast: @Sendable (JSONObject) -> Bool = { _ in false }

    /// Follows the resources of one type, deletions included.
    ///
    /// - Parameter needsPast: if it holds for the Patient before or after a write, the rule gets `ResourceChange.people`.
    package init(
        type: String, right: SubscriptionRight,
        needsPast: @escaping @Sendable (JSONObject) -> Bool = { _ in false }, events: @escaping Rule
    ) {
        self.needsPast = needsPast
        (self.type, prefix, source) = (type, Bytes("\(type)/".utf8), .resources(events))
        self.right = right
    }

    /// Follows the puts of one of the server's own records.
    package init(record key: Bytes, right: SubscriptionRight, events: @escaping RecordRule) {
        (type, prefix, source) = ("record", key, .record(events))
        self.right = right
    }

    /// - Returns: also the written resource, if there is one; nil if the rule needs `people`.
    func events(
        of change: LoggedChange, _ version: RecordVersion, _ people: [PatientPast]?, root: String,
        in view: SearchView
    )
        throws -> (events: [Event], tree: JSONObject?)?
    {
        switch source {
        case .record(let rule):
            return (try version.content.map { try rule($0.value, root) } ?? [], nil)
        case .resources(let rule):
            guard var written = try ResourceChange(change, version, in: view) else {
                return ([], nil)
            }
            if let people {
                written.people = people
            } else if [written.previous, written.written].contains(where: {
                $0.map(needsPast) == true
            }) {
                return nil
            }
            return (try rule(written, root).map { ($0, nil) }, written.written)
        }
    }
}

/// One committed write of a resource.
package struct ResourceChange: Sendable {
    package let id: String
    package let position: VersionPosition
    package let timestamp: HybridTimestamp
    /// nil if there was none, or it is damaged or erased.
    package let previous: JSONObject?
    /// nil for a deletion.
    package let written: JSONObject?
    /// The newest content, at the time of delivery.
    package let latest: JSONObject?
    /// Of a Patient, at the time of delivery.
    package let patient: PatientIdentity?
    /// It has also erased the earlier versions, and their changes that had not been delivered.
    package let isErasure: Bool
    package fileprivate(set) var people: [PatientPast] = []

    /// - Returns: nil if the key names no resource, or its erasure is held.
    /// - Throws: if retention has erased the previous version.
    init?(_ change: LoggedChange, _ version: RecordVersion, in view: SearchView) throws {
        let reader = try view.reader
        guard let key = ResourceKey(change.key),
            try !view.holds(on: change.key).reasons.contains(.erasure)
        else { return nil }
        func tree(_ version: RecordVersion?) -> JSONObject? {
            guard let record = version?.content, record.matchesChecksum else { return nil }
            return Resource.parse(record.value, as: key, revision: record.modRevision)
        }
        (id, position, timestamp) = (key.id, change.position, version.timestamp)
        written = tree(version)
        previous = tree(try ChangeWalk.versions(before: change, limit: 1, in: view).first)
        let newest = try reader.history(of: change.key, limit: 2).first { $0.content != nil }
        latest = newest?.position == position ? written : tree(newest)
        patient = key.type == "Patient" ? try PatientPast.identity(of: key.id, in: view) : nil
        isErasure = version.isExpunge
    }
}

extension FHIRServerSettings {
    func topic(for criteria: String) throws(FHIRFailure) -> SubscriptionTopic? {
        for case let provider as any TopicProvider in facades {
            if let topic = try provider.topic(for: criteria) { return topic }
        }
        return nil
    }
}
