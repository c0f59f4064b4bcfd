import FHIRSearch
import JSON
import Primitives
import RecordModel
import RecordStore

/// One state of a base, and of the registry that it follows. A source is a partition's number, which is negative for the
/// registry's. A source that has neither a revision nor a time is read as it is now.
struct ChangePoint: Equatable, WireValue {
    var revisions: [Int: Revision] = [:]
    /// Microseconds since 1970.
    var time: Int?
    /// The registry is read this much earlier. It is not sent.
    var registryLag: Int = 0

    /// For a time that a client has chosen. A change in the registry after it may have an earlier timestamp.
    var allowingSkew: ChangePoint {
        ChangePoint(
            revisions: revisions, time: time, registryLag: 2 * Int(TransactionLimits.skewMax))
    }

    /// The registry's part, by its own numbers.
    var ofRegistry: ChangePoint {
        let own = revisions.filter { $0.key < 0 }.map { (-$0.key, $0.value) }
        return ChangePoint(
            revisions: Dictionary(uniqueKeysWithValues: own),
            time: time.map { max(0, $0 - registryLag) })
    }

    var snapshot: PartitionSnapshot {
        PartitionSnapshot(
            revisions: revisions.filter { $0.key > 0 }, moments: time.map { .init(ofOthers: $0) },
            isHistorical: true)
    }

    func cut(of source: Int, _ reader: RecordReader) throws -> RevisionCut {
        let timed: RevisionCut? = try time.map { try reader.latest.cut(at: UInt64(clamping: $0)) }
        let revision: Revision = revisions[source] ?? timed?.revision ?? reader.revision
        return RevisionCut(
            revision: revision, late: timed?.late.filter { $0.value.revision > revision } ?? [:])
    }
}

/// How far a `ChangeReader` has read one partition.
///
/// It reads one span at a time, from the state `before` to the state `after`: first the writes in the order of the log,
/// and then the unwritten resources whose links have changed. Those have positions after the span's last write.
package struct ChangePlace: Sendable {
    /// The resources that a span's changes of links may have moved.
    struct Relinked: Sendable {
        /// Sorted.
        var keys: [Bytes] = []
        /// Those whose mark has changed, which are sent again.
        var marked: Set<Bytes> = []
        /// Those in the record of an erased resource, through which they may have matched.
        var doubtful: Set<Bytes> = []
        /// Of the newest change.
        var time: Int = 0
        /// The times of the changes of identities that changed again.
        var interim: [Int] = []
        /// The remains of the resources that were erased in the span, in any partition, if their links matter.
        var erased: [Bytes: [Resource]] = [:]
        /// The resources that those may have made a part of a record.
        var orphans: Set<Bytes> = []
        /// For listed patients: in the span's first states, and then at its end.
        var records: [(point: ChangePoint, records: ChangeSelection.Records)] = []
        /// The only written resources that can concern the follower; nil for all.
        var written: Set<Bytes>?

        /// A state within the span takes the linked resources from one of its ends.
        func records(at point: ChangePoint?, isBefore: Bool) -> ChangeSelection.Records? {
            records.first { $0.point == point }?.records
                ?? (isBefore ? records.first : records.last).map {
                    .init(linked: $0.records.linked)
                }
        }

        var keyCount: Int {
            records.reduce(keys.count + erased.count + orphans.count + (written?.count ?? 0)) {
                $0 + $1.records.linked.count + ($1.records.ids?.count ?? 0)
            }
        }
    }

    /// No transaction has this many changes.
    static let firstRelinked: UInt32 = 1 << 31

    /// Of the first change that has not been dealt with.
    package var position: VersionPosition
    var before = ChangePoint()
    /// nil between two spans.
    var after: ChangePoint?
    /// The time from which to follow a source that `before` lacks.
    var began: Int
    /// No further span follows.
    var isLast = false

    // These are not stored.
    var relinked: Relinked?
    /// The history floors at the start of the span.
    var floors: [Int: Revision] = [:]
    /// The selection depends on other resources than the one that is judged.
    var followsLinks = true
    /// The number of other partitions and of registries that it follows. Their writes do not wake a reader.
    package internal(set) var others: Int = 0

    /// For a reader that goes on with the changes as they come.
    ///
    /// - Parameter time: when the position was the log's end.
    package init(_ position: VersionPosition, at time: HybridTimestamp) {
        (self.position, began) = (position, Int(clamping: time.microseconds))
    }

    /// For the changes from one time on, up to a fixed state. Times are microseconds since 1970.
    ///
    /// - Parameter revisions: of that state, in the order of the partitions.
    package init(since: Int64, until: UInt64, revisions: [Revision]) {
        (position, began, isLast) = (.first(of: .none), Int(max(0, since - 1)), true)
        before = ChangePoint(time: began)
        after = ChangePoint(
            revisions: Dictionary(uniqueKeysWithValues: zip(1..., revisions)),
            time: Int(clamping: until))
    }

    package var successor: ChangePlace {
        var next: ChangePlace = self
        next.position = position.successor
        return next
    }

    var isRelinking: Bool { position.subRevision >= Self.firstRelinked }

    /// Whether it is the same as stored.
    package func equals(_ other: ChangePlace) -> Bool {
        position == other.position && before == other.before && after == other.after
    }

    /// Whether it must be stored before a change is sent. A successor that chose another end for the span would not know
    /// what had been sent, and so what to remove.
    package func needsSaving(over stored: ChangePlace) -> Bool {
        followsLinks && after != nil && after != stored.after
    }

    /// Whether retention has passed a stored place, from which a successor could not go on.
    package func hasOutlived(_ stored: ChangePlace) -> Bool {
        floors.contains { stored.before.revisions[$0.key] ?? $0.value < $0.value }
    }
}

/// The stored form (docs/formats/fhir-records.md).
extension ChangePlace {
    var links: JSONValue {
        func json(_ point: ChangePoint) -> JSONValue {
            var object = JSONObject()
            for (source, revision) in point.revisions.sorted(by: { $0.key < $1.key }) {
                object["\(source)"] = .string("\(revision.rawValue)")
            }
            return .object(object)
        }
        var object = JSONObject(["time": .string("\(began)"), "before": json(before)])
        object["after"] = after.map(json)
        return .object(object)
    }

    /// nil for a malformed value.
    init?(_ position: VersionPosition, links: JSONValue) {
        func point(_ json: JSONValue?) -> ChangePoint? {
            guard let members = json?.object?.members else { return nil }
            var point = ChangePoint()
            for member in members {
                guard let source = Int16(member.name), source != 0,
                    let revision = member.value.string.flatMap({ EntityTag.version($0) })
                else { return nil }
                point.revisions[Int(source)] = revision
            }
            return point
        }
        guard let time = links["time"]?.string.flatMap({ Int($0) }),
            let start = point(links["before"]),
            links["after"] == nil || point(links["after"]) != nil
        else { return nil }
        (self.position, began, before, after) = (position, time, start, point(links["after"]))
    }
}

extension ChangePoint {
    func write(to wire: inout ByteWriter) { wire.put(revisions, time) }

    init(from wire: inout ByteReader) throws {
        self.init(revisions: try wire.take(), time: try wire.takeOptional())
    }
}
