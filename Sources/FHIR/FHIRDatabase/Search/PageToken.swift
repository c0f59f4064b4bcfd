import FHIRCore
import FHIRSearch
import Primitives
import RecordModel

/// A `PagePosition` as the `_page` parameter of a link carries it (docs/formats/fhir-records.md, "Page tokens").
///
/// It holds all that is needed, so it outlives restarts and works at every member. Its seal finds damage and a token
/// of another request. A forged one reaches nothing that the request itself would not show.
enum PageToken {
    /// What a token belongs to.
    struct Request: Sendable {
        var path: String
        /// The parameters that a search has applied; nil for a history.
        var items: [QueryItem]?
        /// One partition has found the matches of all, so its cursor has another meaning.
        var isWithinOneRecord = false

        fileprivate func identity(_ incarnation: UInt64) -> Bytes {
            let rest: String = items.map { "?" + PercentCoding.encode($0) } ?? "/_history"
            return Bytes("\(incarnation)\(isWithinOneRecord ? "*" : "") \(path)\(rest)".utf8)
        }
    }

    static let failure = FHIRFailure(
        .invalidRequest, .value,
        "_page is not from a next link of this request. Follow the link unchanged, or repeat the search without _page"
    )

    static func bytes(of start: PagePosition, _ request: Request, incarnation: UInt64) -> Bytes {
        var wire = ByteWriter(reserving: 64)
        start.revisions.write(to: &wire)
        start.cursors.write(to: &wire)
        (start.offset ?? 0).write(to: &wire)
        start.now.write(to: &wire)
        // This field is unused.
        wire.write(false)
        start.moments?.write(to: &wire)
        return ContinuationToken.seal(wire.bytes, for: request.identity(incarnation))
    }

    static func position(in bytes: Bytes, _ request: Request, incarnation: UInt64) throws
        -> PagePosition
    {
        guard let body = ContinuationToken.open(bytes, for: request.identity(incarnation)) else {
            throw failure
        }
        var wire = ByteReader(body)
        var start = PagePosition(revisions: try wire.take(), cursors: try wire.take())
        (start.offset, start.now) = try (Int(from: &wire), Int(from: &wire))
        let _: Int? = try wire.takeOptional()
        if wire.remaining > 0 { start.moments = try PartitionSnapshot.Moments(from: &wire) }
        try wire.expectEnd()
        guard start.moments == nil || start.moments?.ofOthers != nil else { throw failure }
        return start
    }
}
