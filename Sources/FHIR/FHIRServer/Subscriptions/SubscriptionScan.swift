import AccessModel
import FHIRDatabase
import FHIRSearch
import JSON
import Primitives
import RecordModel
import RecordStore
import ResourceLimits

/// One bounded read of the changes, up to a Subscription's next notification.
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
            at time: HybridTimestamp, unfinished: String? = nil, subject: Bytes? = nil
        ) {
            sealed = SealedNotification(content, of: version, tree: tree, subject: subject)
            (timestamp, self.unfinished) = (time, unfinished)
            needsNumber = if case .change = content { true } else { false }
        }
    }

    /// What the worker's own view has found out.
    struct Request: Sendable {
        var hook: RestHook
        /// The URL at which the subscriber knows the base.
        var base: String
        /// The server's URL.
        var root: String
        var start: ChangePlace
        /// The ids of the events of the change at `start` that need not be sent again.
        var delivered: [String]
        /// As in `ChangeReader`.
        var looksElsewhere: Bool
        var audience: @Sendable () throws -> ViewPolicy.Audience
        /// For a topic's change at `start`.
        var people: [PatientPast]?
    }

    /// At the notification, or else at the first change that was not examined.
    private(set) var place: ChangePlace
    private(set) var notification: Notification?
    let hook: RestHook
    let base: String
    private(set) var isAtEnd = false
    /// Changes of cursors do not count, or saving one cursor would be the reason to save the next.
    private(set) var hasSkipped = false

    /// The write at `place`, if its topic needs `Request.people`.
    private var unjudged: RecordVersion?

    var position: VersionPosition { place.position }

    private init(_ request: Request) {
        (place, hook, base) = (request.start, request.hook, request.base)
    }

    static func run(_ request: Request, in replica: Partition) async throws(FHIRFailure)
        -> SubscriptionScan
    {
        do throws(FHIRFailure) {
            guard let topic = request.hook.topic else {
                return try await ofSelection(request, in: replica)
            }
            var rest: Request = request
            while true {
                let scan: SubscriptionScan = try await replica.withView(
                    base: request.base, linearizable: false
                ) { [rest] in try of(topic, rest, in: $0) }
                guard let version = scan.unjudged else { return scan }
                rest.start = scan.place
                rest.people = try await PatientPast.all(around: version, in: replica)
            }
        } catch {
            guard error.kind == .noLongerKept else { throw error }
            throw FHIRFailure(
                422, .incomplete,
                "\(error.diagnostics), so notifications may be lost. Catch up by searching, and set the status to off "
                    + "and then to requested")
        }
    }

    private static func ofSelection(_ request: Request, in replica: Partition)
        async throws(FHIRFailure) -> SubscriptionScan
    {
        let hook: RestHook = request.hook
        let selection = ChangeSelection(
            types: [hook.type], filters: [hook.type: hook.filters.map(\.name)]
        ) { question, view in
            [question.isErased ? Search(view, types: [hook.type]) : try hook.search(in: view)]
        }
        var reader = ChangeReader(
            selection, in: replica, base: request.base, audience: request.audience)
        reader.looksElsewhere = request.looksElsewhere
        let page: ChangeReader.Page = try await reader.read(from: request.start, limit: 1)
        var scan = SubscriptionScan(request)
        (scan.place, scan.isAtEnd, scan.hasSkipped) = (page.next, page.isAtEnd, page.hasSkipped)
        guard let change = page.changes.first else { return scan }
        scan.place.position = change.position
        var content: Notification.Content =
            hook.changes == nil
            ? .request(hook.notification(ofRemoval: change.key))
            : .change(.init(version: change.version))
        if let resource = change.resource {
            // It stays in memory for as long as the endpoint takes.
            try await MemoryCharge.current?.take(3 * resource.record.value.count)
            let marks: NotifiedMarks = try await replica.withView(linearizable: false) {
                try NotifiedMarks(on: resource, in: $0)
            }
            content =
                hook.changes == nil
                ? .request(try hook.notification(of: resource, marks))
                : .change(
                    .init(
                        version: change.version,
                        resource: marks.added(toResource: resource.rendered)))
        }
        scan.notification = Notification(
            content, of: change.version, tree: change.tree, at: change.timestamp)
        return scan
    }

    /// A service's own rule judges the versions before and after each write.
    private static func of(_ topic: SubscriptionTopic, _ request: Request, in view: SearchView)
        throws -> SubscriptionScan
    {
        view.narrow(to: try request.audience())
        var scan = SubscriptionScan(request)
        var walk = try ChangeWalk(from: scan.position, in: view) {
            $0.key.starts(with: topic.prefix)
        }
        while scan.notification == nil, let (change, version) = try walk.next() {
            let people = change.position == request.start.position ? request.people : nil
            guard
                let (all, tree) = try topic.events(
                    of: change, version, people, root: request.root, in: view)
            else {
                scan.unjudged = version
                break
            }
            let events = all.filter { !request.delivered.contains($0.json["id"]?.string ?? "") }
            scan.notification = try events.first.map {
                let marks = try NotifiedMarks(on: $0.subject ?? change.key, in: view)
                return Notification(
                    .request(request.hook.notification(ofEvent: marks.added(toEvent: $0.json))),
                    of: version, tree: tree, at: version.timestamp,
                    unfinished: events.count > 1 ? $0.json["id"]?.string : nil, subject: $0.subject)
            }
        }
        scan.place = ChangePlace(walk.position, at: try view.reader.newestTimestamp)
        (scan.isAtEnd, scan.hasSkipped) = (walk.isAtEnd, walk.hasSkipped)
        return scan
    }
}
