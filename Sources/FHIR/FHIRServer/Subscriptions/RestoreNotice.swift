import FHIRCore
import FHIRDatabase
import FHIRSearch
import JSON
import RecordModel
import RecordStore

/// Tells a subscriber that changes of which it was notified may have been undone. R4 has no message for that, so the
/// notice ends `Subscription.error`, and goes with each notification, until a client writes the Subscription without it.
struct RestoreNotice: Sendable {
    static let header = "Spine-Restored-To"
    private static let opening = "The base was restored to "
    private static let unknownTime = "an earlier state"

    /// An instant, or `unknownTime`.
    let time: String

    var text: String {
        "\(Self.opening)\(time), so later changes were undone. Read your data again, then write the Subscription without this error"
    }

    /// nil unless this version of the Subscription is older than the last restore.
    ///
    /// - Parameter reader: of the group that has the Subscription.
    init?(dueFor subscription: Resource, in reader: RecordReader) throws(RecordReadFailure) {
        guard
            let gap = reader.skippedRevisions.gaps.first(where: {
                subscription.record.modRevision <= $0.point
            })
        else { return nil }
        let last = try reader.lastWrite(before: gap).map { Moment.instant(microseconds: $0) }
        time = RestoreNotice(in: subscription)?.time ?? last ?? Self.unknownTime
    }

    /// nil if its `error` has none.
    init?(in subscription: Resource) {
        guard let error = subscription.tree["error"]?.string,
            let found = error.firstRange(of: Self.opening)
        else { return nil }
        time = String(error[found.upperBound...].prefix { $0 != "," })
        // A client can write any text there, and this part becomes a header.
        guard time == Self.unknownTime || DateInterval(time) != nil else { return nil }
    }
}
