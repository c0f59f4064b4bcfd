import JSON
import Primitives
import RecordModel
import RecordStore

/// Finds the resources that link to a key, for the audit entries of one request, in one view.
///
/// The attachments of a request mostly have the same referrer, which the request has often written itself. That version
/// is then neither read nor parsed.
package struct AuditedReferrers: Sendable {
    private struct Written {
        var key: Bytes
        var revision: Revision
        var content: Filing
    }

    private struct Referrer {
        var position: VersionPosition
        var content: Filing
        var links: [ResourceLink]

        init(_ content: Filing, at position: VersionPosition) {
            (self.position, self.content) = (position, content)
            links = ResourceLink.all(in: .object(content.tree))
        }
    }

    /// The versions that a request writes beyond these are read from the store.
    private static let writtenMax = 8

    private var written: [Written] = []
    private var last: Referrer?

    package init() {}

    /// - Parameter content: as it was stored at that revision.
    package mutating func noteStored(_ content: Filing, key: Bytes, at revision: Revision) {
        // A read masks a Subscription's secrets.
        guard written.count < Self.writtenMax, content.type != "Subscription" else { return }
        written.append(Written(key: key, revision: revision, content: content))
    }

    /// The contents of `PatientRecords.referrers(of:anyBase:)` for any base; none if they are too many.
    mutating func contents(linkingTo key: Bytes, in records: PatientRecords) throws -> [Filing] {
        var found: [Filing] = []
        var latest: Referrer? = last
        func visit(_ position: VersionPosition, _ content: () throws -> Filing) rethrows -> Bool {
            // The positions of different partitions are not compared.
            if latest?.position != position || position.isForeign {
                latest = Referrer(try content(), at: position)
            }
            if let latest, latest.links.contains(where: { $0.target.key == key }) {
                found.append(latest.content)
            }
            return true
        }
        let isComplete: Bool = try records.newest { view in
            try records.forEachPossibleReferrer(of: key, in: view) { position in
                try visit(position) {
                    try content(of: Hit(view.reader.derivedEntry(at: position), at: position), view)
                }
            } other: { hit in
                try visit(hit.position) { try content(of: hit, view) }
            }
        }
        last = latest
        return isComplete ? found : []
    }

    private func content(of hit: Hit, _ view: SearchView) throws -> Filing {
        // A revision identifies a version only within one partition.
        if view.traits.hasOrderedRevisions, view.screen == nil,
            let own = written.first(where: {
                $0.revision == hit.position.revision && $0.key == hit.key
            })
        {
            return own.content
        }
        return Filing(try hit.resource(in: view).tree)
    }
}
