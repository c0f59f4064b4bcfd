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

    /// Follows the resources of one type, deletions included.
    package init(type: String, right: SubscriptionRight, events: @escaping Rule) {
        (self.type, prefix, source) = (type, Bytes("\(type)/".utf8), .resources(events))
        self.right = right
    }

    /// Follows the puts of one of the server's own records.
    package init(record key: Bytes, right: SubscriptionRight, events: @escaping RecordRule) {
        (type, prefix, source) = ("record", key, .record(events))
        self.right = right
    }

    /// - Returns: also the written resource, if there is one.
    func events(
        of change: LoggedChange, _ version: RecordVersion, root: String, in view: SearchView
    )
        throws -> (events: [Event], tree: JSONObject?)
    {
        switch source {
        case .record(let rule):
            return (try version.content.map { try rule($0.value, root) } ?? [], nil)
        case .resources(let rule):
            guard let written = try ResourceChange(change, version, in: view) else {
                return ([], nil)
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
    package private(set) var patient: PatientIdentity?
    /// That person's other Patients by id, and an unrestricted survivor from which this one has been unmerged.
    package private(set) var merged: [String: JSONObject] = [:]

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
        do {
            patient =
                key.type == "Patient" ? try view.patientRecords.identity(ofPatient: key.id) : nil
            var others = patient?.ids ?? []
            if key.type == "Patient", let former = previous.flatMap(PatientIdentity.successor(of:)),
                !others.contains(former),
                try view.patientRecords.identity(ofPatient: former)?.restriction == .unrestricted
            {
                others.append(former)
            }
            for other in others where other != key.id {
                merged[other] = try view.patientRecords.patient(other)?.tree
            }
        } catch let error as SearchError
            where error == PatientIdentity.tooManyRecords
        {
            // One person must not stop everybody's events. Any of their records may be restricted.
            var unknown = PatientIdentity(ids: [key.id])
            unknown.restriction = .veryRestricted
            patient = unknown
        }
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
