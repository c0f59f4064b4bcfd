import FHIRCore
import FHIRSearch
import FHIRValidation
import JSON
import Primitives
import RecordModel
import RecoveryRepository
import SnapshotArchive
import StoreAPI
import struct Foundation.Data

/// An absolute link names its base, so under another name it is a link to another server.
extension RenamedSource {
    private static let namedMax = 20

    /// Names the current resources that have such a link. It reads all rows again, so call it once the base serves.
    @inline(never) package func warnOfDetachedLinks(_ workspace: Workspace) async {
        guard target.isFHIR, target != original else { return }
        workspace.note("looking for links by the absolute URL of \(original)")
        var (count, named) = (0, [String]())
        do {
            try await forEachCurrentRow { row in
                guard let link = try linkByOriginalURL(in: row) else { return }
                count += 1
                guard named.count < Self.namedMax else { return }
                named.append(printable("\(String(decoding: row.key, as: UTF8.self)) to \(link)"))
            }
        } catch {
            workspace.warn("failed to look for links by the absolute URL of \(original): \(error)")
        }
        guard count > 0 else { return }
        workspace.warn(
            "\(target) has \(count.counting("resource")) with a link by the absolute URL of \(original), which no longer joins a patient's record: "
                + named.joined(separator: ", ")
                + (count > named.count ? " and \(count - named.count) more" : "")
                + ". Make these links relative, or restore the base under its own name")
    }

    private func forEachCurrentRow(_ body: (RowView) throws -> Void) async throws {
        for keyspace in keyspaces {
            let cursor = try RowCursor(self, keyspace.id)
            var last: RowView?
            repeat {
                let row: RowView? = try await cursor.next()
                if let last, last.key != row?.key, !last.isDeletion { try body(last) }
                last = row
            } while last != nil
        }
    }

    private func linkByOriginalURL(in row: RowView) throws -> String? {
        let text = Data(row.fields)
        guard ResourceKey(Bytes(row.key)) != nil,
            [#""reference":"http"#, "/Binary/", "/Bundle/"].contains(where: {
                text.range(of: Data($0.utf8)) != nil
            }), case .put(let record) = try row.decoded().kind,
            // The key-value API can store a value that is no resource, and that has no links.
            let resource = try? JSONParser.parse(record.value)
        else { return nil }
        // The built-in base's URL may have any path.
        let configured: String? = original == .fhir ? originalSettings?[.baseURL] : nil
        for link in ReferenceResolver.links(in: resource) {
            guard let url = ResourceURL(link.text), let base: String = url.base,
                !link.isURL || RecordTypes.attachments.contains(url.type),
                base.hasSuffix("/\(original.name)") || base == configured
            else { continue }
            return link.text
        }
        return nil
    }
}
