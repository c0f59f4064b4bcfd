import FHIRSearch
import Primitives
import RecordModel

/// Reads the directory of organisations from any base, and nothing else. It is public data, so no scope or policy applies.
package struct DirectoryReader: Sendable {
    fileprivate let db: Database

    package var source: any OrganisationSource { db.services.rules.organisations }
    package var exists: Bool { db.settings.directoryBase != nil }

    /// One linearizable read.
    package func records(under prefix: Bytes) async throws(FHIRFailure) -> [Record] {
        precondition(prefix.starts(with: source.keyPrefix), "the prefix is outside the directory")
        let scan = ScanCall(prefixes: [prefix])
        guard db.settings.bases != nil, let name = db.settings.directoryBase else {
            return try await db.asServer(.service).call(scan, in: PartitionLayout.first)
        }
        return try await db.send(
            scan, toBase: name, failing: "the directory cannot be read in base"
        ) {
            base throws(FHIRFailure) in try await base.call(scan, in: PartitionLayout.first)
        }
    }
}

extension Database {
    package var directoryReader: DirectoryReader { DirectoryReader(db: self) }

    package func directoryForReport() async -> any OrganisationNames {
        await services.rules.organisations.names(from: directoryReader)
    }

    package func addDirectoryWarnings(to committed: inout Committed) async {
        let reader = directoryReader
        guard reader.exists, committed.succeeded else { return }
        let found: [[String]] = await reader.source.warnings(
            about: committed.resources, of: services.owners, from: reader)
        for (resource, texts) in zip(committed.resources, found) where !texts.isEmpty {
            let earlier: String? = committed.warnings[resource.key] ?? committed.warning
            committed.warnings[resource.key] = ((earlier.map { [$0] } ?? []) + texts).joined(
                separator: ". ")
        }
    }
}
