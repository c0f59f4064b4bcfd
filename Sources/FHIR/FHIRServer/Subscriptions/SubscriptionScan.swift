import AccessModel
import FHIRDatabase
import FHIRSearch
import JSON
import Primitives
import RecordModel
import RecordStore

/// One bounded read of the change log, up to the next version that matches a Subscription.
struct SubscriptionScan: Sendable {
    struct Notification: Sendable {
        enum Content: Sendable {
            case request(HookRequest)
            /// Its request needs the event's number.
            case change(SubscriptionStatus.Change)
        }

        let sealed: SealedNotification<Content>
        /// Of the change that it reports.
        let timestamp: HybridTimestamp
        let needsNumber: Bool
        /// The id of an event, if the same change has a further one.
        let unfinished: String?

        fileprivate init(
            _ content: Content, of version: RecordVersion, tree: JSONObject?,
            unfinished: String? = nil, subject: Bytes? = nil
        ) {
            sealed = SealedNotification(content, of: version, tree: tree, subject: subject)
            (timestamp, self.unfinished) = (version.timestamp, unfinished)
            needsNumber = if case .change = content { true } else { false }
        }
    }

    private static let changesMax = 10_000
    private static let resourcesMax = 200

    /// The position of the match, or else the first one that was not examined.
    private(set) var position: VersionPosition
    private(set) var notification: Notification?
    let hook: RestHook
    /// The URL at which the subscriber knows the base.
    let base: String
    private(set) var isAtEnd = false
    /// Changes of cursors do not count, or saving one cursor would be the reason to save the next.
    private(set) var hasSkipped = false

    /// - Parameters:
    ///   - delivered: the ids of the events of the change at `start` that need not be sent again.
    ///   - root: the server's URL.
    ///   - audience: the view is narrowed to it.
    init(
        _ hook: RestHook, for audience: ViewPolicy.Audience, from start: VersionPosition,
        delivered: [String], root: String, in view: SearchView
    ) throws {
        view.narrow(to: audience)
        (position, self.hook, base) = (start, hook, view.base)
        let reader = try view.reader
        guard start.revision >= reader.historyFloor else { throw Self.erased(from: start.revision) }
        let end = max(start, .first(of: view.revision.next))
        let log = try reader.changeLog(in: start..<end, descending: false)
        let prefix: Bytes = hook.topic?.prefix ?? Bytes("\(hook.type)/".utf8)
        var compiled: Search?
        var (changes, resources) = (0, 0)
        while let change = try log.next() {
            position = change.position
            guard changes < Self.changesMax, resources < Self.resourcesMax,
                view.work <= view.limits.workMax || resources == 0
            else { return }
            changes += 1
            if change.key.starts(with: prefix), let version = try reader.version(of: change) {
                resources += 1
                guard version.content?.matchesChecksum != false else {
                    throw FHIRFailure(
                        500, .exception,
                        "The \(hook.type) of revision \(version.modRevision) fails its checksum")
                }
                if let topic = hook.topic {
                    let (all, tree) = try topic.events(of: change, version, root: root, in: view)
                    let events = all.filter { !delivered.contains($0.json["id"]?.string ?? "") }
                    notification = try events.first.map {
                        let marks = try NotifiedMarks(on: $0.subject ?? change.key, in: view)
                        return Notification(
                            .request(
                                hook.notification(ofEvent: marks.added(toEvent: $0.json))),
                            of: version,
                            tree: tree, unfinished: events.count > 1 ? $0.json["id"]?.string : nil,
                            subject: $0.subject)
                    }
                } else if version.content != nil || hook.changes != nil {
                    let search =
                        try compiled ?? view.allowingUnindexed { try hook.search(in: view) }
                    compiled = search
                    notification =
                        try version.content == nil
                        ? Self.notification(ofDeletion: version, search, in: view)
                        : Self.notification(of: version, hook, search, in: view)
                }
                if notification != nil { return }
            }
            if !change.key.starts(with: SubscriptionCursor.prefix) { hasSkipped = true }
        }
        position = end
        isAtEnd = true
    }

    private static func notification(
        of version: RecordVersion, _ hook: RestHook, _ search: Search, in view: SearchView
    ) throws -> Notification? {
        guard let stored = version.content.flatMap({ Resource($0, position: version.position) }),
            let resource = try view.screened(stored), try search.wouldMatch(resource),
            try view.shows(version)
        else { return nil }
        let marks = try NotifiedMarks(on: resource, in: view)
        let content: Notification.Content =
            hook.changes == nil
            ? .request(try hook.notification(of: resource, marks))
            : .change(.init(version: version, resource: marks.added(toResource: resource.rendered)))
        return Notification(content, of: version, tree: resource.tree)
    }

    /// The filters, the scopes and the policy judge the content that was deleted. If that is erased or damaged, every
    /// subscriber who may know all resources of the type is told, because any of them may have a copy.
    private static func notification(
        ofDeletion version: RecordVersion, _ search: Search, in view: SearchView
    ) throws -> Notification? {
        let content = Notification.Content.change(.init(version: version))
        let reader = try view.reader
        let deleted: Record? = try reader.history(
            of: version.key, below: version.position, limit: 1, bytesMax: .max
        ).versions.first?.content
        if deleted == nil, !version.isExpunge, version.modRevision <= reader.historyFloor {
            throw erased(from: version.modRevision)
        }
        guard deleted?.matchesChecksum == true else {
            return view.showsWithoutContent(version.key)
                ? Notification(content, of: version, tree: nil) : nil
        }
        guard let resource = try view.resource(deletedBy: version), try search.wouldMatch(resource)
        else { return nil }
        return Notification(content, of: version, tree: resource.tree)
    }

    static func erased(from revision: Revision) -> FHIRFailure {
        FHIRFailure(
            422, .incomplete,
            "Retention erased changes from revision \(revision) on before they were examined, so "
                + "notifications may be lost. Catch up by searching, and set the status to off and then to "
                + "requested")
    }
}
