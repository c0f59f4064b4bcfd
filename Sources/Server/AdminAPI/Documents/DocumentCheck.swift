import AccessControl
import BackupRepository
import struct Foundation.Data
import MultiRaft
import ObjectStorage
import Primitives
import RecordModel
import RecordStore
import StoreAPI
import Transfers
import WireProtocol

/// One pass over the documents that the versions of all FHIR bases need. It compares the size of every object, and the
/// digest of a share of them.
struct DocumentCheck {
    /// Further damaged documents are only counted.
    private static let listedMax = 1_000

    let archive: ArchiveClient
    let bucket: DocumentBucket
    /// Whether the content of the object with this id is read.
    let readsContent: @Sendable (Bytes) -> Bool
    /// The average for reading content; nil for no limit.
    let bytesPerSecond: Int?

    func run() async throws -> (Spine_V1_DocumentReport, OrphanCollector.Survey) {
        var (report, survey) = (Spine_V1_DocumentReport(), OrphanCollector.Survey(began: .now))
        let before = try await bases()
        var closed: Set<String> = before.restoring
        for group in before.groups {
            var next: Bytes? = []
            while let first = next {
                let page: DocumentPage = try await archive.documents(of: group, from: first)
                if page.isClosed { closed.insert(group.id.whole.name) }
                for use in page.uses { survey.ids.insert(use.object.id) }
                try await check(page.uses, in: group.id.whole, &report)
                next = page.nextKey
            }
        }
        // A version may have moved to a group that was not read.
        let after = try await bases()
        report.closedBases = closed.sorted()
        if !closed.isEmpty || !after.restoring.isEmpty
            || Set(before.groups.map(\.identity)) != Set(after.groups.map(\.identity))
        {
            survey.isComplete = false
        }
        return (report, survey)
    }

    private func bases() async throws -> (groups: [ArchiveGroup], restoring: Set<String>) {
        let groups: [ArchiveGroup] = try await archive.groups().filter(\.id.isFHIR)
        let placements = try await archive.store.keyspaces(linearizable: true, .system).get()
            .placements
        let ids = Set(groups.map(\.id))
        let others = placements.filter {
            $0.keyspace.isFHIR && !$0.isDeleted && !ids.contains($0.keyspace)
        }
        return (groups, Set(others.map(\.keyspace.whole.name)))
    }

    private func check(
        _ uses: [DocumentUse], in base: KeyspaceID, _ report: inout Spine_V1_DocumentReport
    ) async throws {
        var findings = Prefetcher<DocumentObject, DocumentDamage?>(
            uses.map(\.object), countMax: 8, bytesMax: 8 << 20,
            bytes: { [readsContent] in readsContent($0.id) ? $0.bytes : 0 }
        ) { [bucket, readsContent] object in
            try await bucket.damage(of: object, readsContent: readsContent(object.id))
        }
        for use in uses {
            let damage: DocumentDamage? = try await findings.next() ?? nil
            report.documents += 1
            report.bytes += UInt64(use.object.bytes)
            if let damage {
                if case .altered = damage { report.altered += 1 } else { report.missing += 1 }
                guard report.damaged.count < Self.listedMax else { continue }
                var listed = Spine_V1_DocumentReport.Damaged()
                (listed.base, listed.resource) = (base.name, use.resource)
                (listed.object, listed.problem) = (Data(use.object.term.value), "\(damage)")
                report.damaged.append(listed)
            } else if readsContent(use.object.id) {
                report.readBytes += UInt64(use.object.bytes)
                guard let bytesPerSecond else { continue }
                try await Task.sleep(
                    for: .seconds(Double(use.object.bytes) / Double(bytesPerSecond)))
            }
        }
    }
}
