import FHIRCore
import FHIRSearch
import Primitives
import RecordModel
import RecordStore

/// One bounded read of a partition's change log, up to the view's revision.
package struct ChangeWalk {
    private static let changesMax: Int = 10_000
    private static let bytesMax: Int = 4 << 20

    /// Of the last write that was returned, or else of the first change that was not examined.
    package private(set) var position: VersionPosition
    package private(set) var isAtEnd = false
    /// Changes of cursors do not count, or saving one cursor would be the reason to save the next.
    package private(set) var hasSkipped = false

    private let view: SearchView
    private let log: ChangeLogCursor
    private let end: VersionPosition
    private let wants: (LoggedChange) -> Bool
    private let writesMax: Int
    private var (changes, writes, bytes): (Int, Int, Int) = (0, 0, 0)

    /// - Throws: `noLongerKept` if retention has passed the start.
    package init(
        from start: VersionPosition, in view: SearchView, writesMax: Int = 200,
        wanting wants: @escaping (LoggedChange) -> Bool
    ) throws {
        let reader: RecordReader = try view.reader
        guard start.revision >= reader.historyFloor else { throw Self.erased(from: start.revision) }
        (position, self.view, self.wants, self.writesMax) = (start, view, wants, writesMax)
        end = max(start, .first(of: view.cut.lastRevision.next))
        log = try reader.changeLog(in: start..<end, descending: false)
    }

    /// The next write that is wanted; nil at the end, and at a limit.
    package mutating func next() throws -> (change: LoggedChange, version: RecordVersion)? {
        while let change = try log.next() {
            position = change.position
            guard changes < Self.changesMax, writes < writesMax, bytes < Self.bytesMax,
                view.work <= view.limits.workMax || writes == 0
            else { return nil }
            changes += 1
            if !change.key.starts(with: SubscriptionCursor.prefix) { hasSkipped = true }
            guard change.position.revision <= view.cut.revision(of: change.key), wants(change),
                let version = try view.reader.version(of: change)
            else { continue }
            guard version.content?.matchesChecksum != false else {
                throw FHIRFailure(
                    .fault, .exception,
                    "The \(ResourceKey(change.key)?.type ?? "record") of revision \(version.modRevision) fails its checksum"
                )
            }
            (writes, bytes) = (writes + 1, bytes + (version.content?.value.count ?? 0))
            return (change, version)
        }
        (position, isAtEnd) = (end, true)
        return nil
    }

    /// The versions before a write, the newest first.
    ///
    /// - Throws: `noLongerKept` if retention has erased the one that it replaced.
    package static func versions(before change: LoggedChange, limit: Int, in view: SearchView)
        throws -> [RecordVersion]
    {
        let reader: RecordReader = try view.reader
        if change.previousRevision > .none, change.position.revision <= reader.historyFloor {
            throw erased(from: change.previousRevision)
        }
        return try reader.history(
            of: change.key, below: change.position, limit: limit, bytesMax: bytesMax
        ).versions
    }

    static var untraceable: FHIRFailure {
        FHIRFailure(
            .noLongerKept, .deleted,
            "A resource has been erased, and too little is left of it to tell what must be removed")
    }

    static func erased(from revision: Revision) -> FHIRFailure {
        FHIRFailure(
            .noLongerKept, .incomplete,
            "Retention erased changes from revision \(revision) on before they were examined")
    }
}
