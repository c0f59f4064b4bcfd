import FHIRSearch
import Primitives
import RecordModel
import RecordStore

/// One bounded read of the change log, up to the next version that matches a Subscription.
struct SubscriptionScan: Sendable {
    private static let changesMax = 10_000
    private static let resourcesMax = 200

    /// The position of the match, or else the first one that was not examined.
    private(set) var position: VersionPosition
    private(set) var notification: (request: HookRequest, resource: Resource)?
    private(set) var isAtEnd = false
    /// Changes of cursors do not count, or saving one cursor would be the reason to save the next.
    private(set) var hasSkipped = false

    init(_ hook: RestHook, from start: VersionPosition, in view: SearchView) throws {
        position = start
        let reader = try view.reader
        guard start.revision >= reader.historyFloor else {
            throw FHIRFailure(
                422, .incomplete,
                "Retention erased changes from revision \(start.revision) on before they were examined, so "
                    + "notifications may be lost. Catch up by searching, and set the status to off and then to "
                    + "requested")
        }
        let end = max(start, .first(of: view.revision.next))
        let log = try reader.changeLog(in: start..<end, descending: false)
        let prefix = Bytes("\(hook.type)/".utf8)
        var compiled: Search?
        var (changes, resources) = (0, 0)
        while let change = try log.next() {
            position = change.position
            guard changes < Self.changesMax, resources < Self.resourcesMax,
                view.work <= view.limits.workMax || resources == 0
            else { return }
            changes += 1
            if change.key.starts(with: prefix),
                let version = try reader.version(of: change), case .put(let record) = version.kind
            {
                resources += 1
                guard record.matchesChecksum else {
                    throw FHIRFailure(
                        500, .exception,
                        "The \(hook.type) of revision \(record.modRevision) fails its checksum")
                }
                let search = try compiled ?? hook.search(in: view)
                compiled = search
                if let resource = Resource(record, position: change.position),
                    try search.wouldMatch(resource), try view.shows(version)
                {
                    notification = (try hook.notification(of: resource), resource)
                    return
                }
            }
            if !change.key.starts(with: SubscriptionCursor.prefix) { hasSkipped = true }
        }
        position = end
        isAtEnd = true
    }
}
