import AdminAPI
import FHIRDatabase
import Logging
import ObjectStorage
import Primitives
import RecordModel
import StoreAPI
import Threading

extension DocumentSettings {
    /// nil without a bucket.
    ///
    /// - Parameter used: has passed `FHIROptions.check`.
    convenience init?(_ used: ClusterSettings, cluster: any Store, logger: Logger) {
        guard !used[.documentBucket].isEmpty,
            let threshold = ClusterSettings.bytes(used[.documentThreshold]),
            let bytesMax = ClusterSettings.bytes(used[.documentSizeMax])
        else { return nil }
        @Sendable func report(_ error: any Error) {
            logger.error(
                error is DocumentDamage
                    ? "a document is damaged; run spinectl doctor"
                    : "failed to use the document bucket", metadata: ["cause": "\(error)"])
        }
        let store = Result { () throws(ObjectStoreError) in
            DocumentStore(
                try DocumentBucket(url: used[.documentBucket], folder: used[.documentFolder]),
                report: report)
        }
        if case .failure(let error) = store { report(error) }
        self.init(store: store, thresholdBytes: threshold, bytesMax: bytesMax) {
            try await DocumentKeeper.isFull(cluster)
        }
    }

    /// Refuses a bucket in which this member cannot write, read and delete an object. Blocks.
    static func admit(_ name: ClusterSettings.Name, _ settings: ClusterSettings) throws {
        guard name == .documentBucket, !settings[name].isEmpty else { return }
        let bucket = try DocumentBucket(url: settings[name], folder: "probe")
        try waitFor {
            let store = DocumentStore(bucket) { _ in }
            let document: StoredDocument = try await store.put([0])
            _ = try await store.read(document, part: 0)
            try await store.bucket.delete(document.object.id)
        }
    }
}
