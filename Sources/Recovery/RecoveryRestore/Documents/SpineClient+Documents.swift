import Primitives
import BackupRepository
import ObjectStorage
import OutgoingHTTP
import RecoveryRepository
import SpineClient
import StoreAPI
import WireProtocol

/// The settings `document-bucket` and `document-folder`.
package struct DocumentLocation: Hashable, Sendable {
    package var url: String
    package var folder: String

    package init(url: String, folder: String) { (self.url, self.folder) = (url, folder) }

    /// Contacts nobody. The bucket is used with this program's credentials.
    package func open(_ workspace: Workspace) throws -> DocumentBucket {
        try DocumentBucket(url: url, folder: folder).retrying(
            .patient.reporting(to: workspace.warn))
    }
}

extension ClusterSettings {
    package var documentLocation: DocumentLocation? {
        self[.documentBucket].isEmpty
            ? nil : DocumentLocation(url: self[.documentBucket], folder: self[.documentFolder])
    }
}

extension SpineClient {
    /// nil if the cluster has no bucket.
    package func documentLocation() async throws -> DocumentLocation? {
        var settings = ClusterSettings()
        for stated in try await clusterSettings().settings {
            guard let name = ClusterSettings.Name(rawValue: stated.name) else { continue }
            settings.values[name] = stated.value
        }
        return settings.documentLocation
    }

    /// Has the cluster check its documents, and waits for the report.
    package func checkDocuments(readingAll: Bool) async throws -> Spine_V1_DocumentReport {
        var request = Spine_V1_CheckDocumentsRequest()
        request.readsContent = readingAll
        return try await awaitCheck(
            try await askOfDocuments(MethodPath.Backup.checkDocuments, request))
    }

    /// Of the last check.
    package func documentReport() async throws -> Spine_V1_DocumentReport {
        try await askOfDocuments(MethodPath.Backup.getDocumentReport, Spine_V1_BackupRequest())
    }

    /// Declares that no other cluster uses the folder, and waits for the next report.
    package func adoptDocuments() async throws -> Spine_V1_DocumentReport {
        try await awaitCheck(
            try await askOfDocuments(MethodPath.Backup.adoptDocuments, Spine_V1_BackupRequest()))
    }

    private func awaitCheck(_ started: Spine_V1_CheckDocumentsResponse) async throws
        -> Spine_V1_DocumentReport
    {
        var polls: Int = 0
        let backoff = Backoff(from: .milliseconds(100), to: .seconds(2))
        while try await backupStatus()?.documents.request ?? .max < started.request {
            polls += 1
            try await Task.sleep(for: backoff.pause(afterFailures: polls))
        }
        let report: Spine_V1_DocumentReport = try await documentReport()
        guard report.failure.isEmpty else {
            throw BackupProblem(
                .refused, "the cluster could not check its documents: \(report.failure)")
        }
        return report
    }
}
