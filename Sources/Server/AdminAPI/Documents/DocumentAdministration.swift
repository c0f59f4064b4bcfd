import AccessControl
import ObjectStorage
import OutgoingHTTP
import Primitives
import RecordModel
import Routing
import StoreAPI
import WireProtocol

/// What operators ask about documents, through `spine.v1.Backup` and `spine.v1.Settings`.
struct DocumentAdministration {
    /// Without access control: each method's entry point has checked the caller's duty.
    let store: any Store

    /// nil without a bucket.
    func summary() async throws -> Spine_V1_DocumentReport? {
        let records = try await DocumentRecords.read(.linearizable, store, .system)
        guard !records.url.isEmpty else { return nil }
        var summary: Spine_V1_DocumentReport = records.report.withoutList
        summary.bytesMax = UInt64(records.bytesMax)
        return summary
    }

    func report() async throws -> Spine_V1_DocumentReport { try await records().report }

    func requestCheck(inFull: Bool) async throws -> Spine_V1_CheckDocumentsResponse {
        _ = try await records()
        let request = PutRequest(key: DocumentRecords.requestKey(inFull: inFull), value: [])
        _ = try await store.write(TxnRequest(success: [.put(request)]), .system)
        var response = Spine_V1_CheckDocumentsResponse()
        response.request = try await records().requested
        return response
    }

    /// Removes the marks of the other clusters. One that still runs places its own again at its next check.
    func adopt() async throws -> Spine_V1_CheckDocumentsResponse {
        let records: DocumentRecords = try await records()
        let bucket = try DocumentBucket(url: records.url, folder: records.folder).retrying(.brief)
        for case .cluster(let token) in try await bucket.marks() where token != records.token {
            try await bucket.remove(.cluster(token))
        }
        return try await requestCheck(inFull: false)
    }

    /// Refuses a value of `document-bucket` that would leave the documents behind, or might.
    ///
    /// - Parameter force: admits any new bucket, so that a repair can fill it.
    func admit(bucket url: String, force: Bool) async throws {
        let records = try await DocumentRecords.read(.linearizable, store, .system)
        guard url != records.url, !records.url.isEmpty else { return }
        if !url.isEmpty {
            guard !force,
                try await !Self.hasObjects(DocumentBucket(url: url, folder: records.folder))
            else { return }
        }
        let ifLost =
            "If they are lost, name the new bucket with --force, and run `spinectl documents repair`"
        do {
            guard
                try await Self.hasObjects(DocumentBucket(url: records.url, folder: records.folder))
            else { return }
        } catch let error as ObjectStoreError {
            throw EtcdError.precondition(
                "document-bucket: \(records.url) may hold documents, and cannot be read: \(error). Try again once it can. \(ifLost)"
            )
        }
        throw EtcdError.precondition(
            url.isEmpty
                ? "document-bucket: \(records.url) still holds documents"
                : "document-bucket: \(records.url) holds documents; first copy its folder \(records.folder) to the new location. \(ifLost)"
        )
    }

    private static func hasObjects(_ bucket: DocumentBucket) async throws -> Bool {
        var isFound = false
        try await bucket.retrying(.brief).forEachID { _ in
            isFound = true
            return false
        }
        return isFound
    }

    private func records() async throws -> DocumentRecords {
        let records = try await DocumentRecords.read(.linearizable, store, .system)
        guard !records.url.isEmpty else {
            throw EtcdError.precondition("the setting document-bucket names no bucket")
        }
        return records
    }
}
