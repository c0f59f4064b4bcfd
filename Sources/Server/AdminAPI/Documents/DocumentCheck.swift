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

/// One pass over the documents that the versions of all FHIR bases need (docs/operations/document-care.md, "Checks").
struct DocumentCheck {
    /// Of a scheduled check.
    static let partsPerSecond = 1_000
    /// It leaves a quarter of the HTTP client's connections to the requests of clients.
    private static let requestsMax = 24
    /// Further damaged documents are only counted.
    private static let listedMax = 1_000

    enum Depth { case none, size, content }

    let archive: ArchiveClient
    let bucket: DocumentBucket
    /// How the object with this id is examined.
    let depth: @Sendable (Bytes) -> Depth
    /// Whether it keeps to `partsPerSecond`.
    let isPaced: Bool
    /// The average for reading content, if it is paced; 0 for no limit.
    let bytesPerSecond: Int

    /// - Parameters:
    ///   - progress: up to date when it throws, too.
    ///   - advanced: called after each page.
    func run(
        _ progress: inout DocumentProgress, _ survey: inout OrphanCollector.Survey,
        advanced: (DocumentProgress) async throws -> Void
    ) async throws -> Spine_V1_DocumentReport {
        let before = try await bases()
        // The shards that have replaced a group are checked from their start.
        let identities = Set(before.groups.map(\.identity))
        survey.isComplete = progress.groups.isEmpty
        progress.groups = progress.groups.filter { identities.contains($0.key) }
        var listed: Int = progress.groups.values.reduce(0) { $0 + $1.findings.damaged.count }
        var (report, closed) = (Spine_V1_DocumentReport(), before.restoring)
        for group in before.groups {
            var state = progress.groups[group.identity] ?? DocumentProgress.Group()
            while let first = state.next {
                let page: DocumentPage = try await archive.documents(of: group, from: first)
                if page.isClosed { state.findings.closedBases = [group.id.whole.name] }
                for use in page.uses { survey.insert(use.object.id) }
                try await check(page.uses, in: group.id.whole, &state.findings, &listed)
                state.next = page.nextKey
                progress.groups[group.identity] = state
                try await advanced(progress)
            }
            let found: Spine_V1_DocumentReport = state.findings
            for count in [
                \Spine_V1_DocumentReport.documents, \.bytes, \.readBytes, \.missing, \.altered,
            ] {
                report[keyPath: count] += found[keyPath: count]
            }
            report.damaged += found.damaged
            closed.formUnion(found.closedBases)
        }
        // A version may have moved to a group that was not read.
        let after = try await bases()
        report.closedBases = closed.sorted()
        if !closed.isEmpty || !after.restoring.isEmpty
            || identities != Set(after.groups.map(\.identity))
        {
            survey.isComplete = false
        }
        return report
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
        _ uses: [DocumentUse], in base: KeyspaceID, _ report: inout Spine_V1_DocumentReport,
        _ listed: inout Int
    ) async throws {
        report.documents += UInt64(uses.count)
        report.bytes += uses.reduce(0) { $0 + UInt64($1.object.bytes) }
        let chosen: [DocumentUse] = uses.filter { depth($0.object.id) != .none }
        var findings = Prefetcher<DocumentObject, DocumentDamage?>(
            chosen.map(\.object), countMax: Self.requestsMax, bytesMax: 9 << 20,
            bytes: { [depth] in depth($0.id) == .content ? $0.bytes(ofPart: 0) : 0 }
        ) { [bucket, depth] object in
            try await bucket.damage(of: object, readsContent: depth(object.id) == .content)
        }
        // When each rate allows the next request.
        var (partsDue, bytesDue) = (ContinuousClock.now, ContinuousClock.now)
        for use in chosen {
            if let damage = try await findings.next() ?? nil {
                if case .altered = damage { report.altered += 1 } else { report.missing += 1 }
                if listed < Self.listedMax {
                    var entry = Spine_V1_DocumentReport.Damaged()
                    (entry.base, entry.resource) = (base.name, use.resource)
                    (entry.object, entry.problem) = (Data(use.object.term.value), "\(damage)")
                    report.damaged.append(entry)
                    listed += 1
                }
            } else if depth(use.object.id) == .content {
                report.readBytes += UInt64(use.object.bytes)
                if bytesPerSecond > 0 { bytesDue += .seconds(use.object.bytes) / bytesPerSecond }
            }
            partsDue += .seconds(use.object.partCount) / Self.partsPerSecond
            let due: ContinuousClock.Instant = max(partsDue, bytesDue)
            if isPaced, due > .now { try await Task.sleep(until: due, clock: .continuous) }
        }
    }
}
