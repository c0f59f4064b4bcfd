import ObjectStorage
import RecoveryRepository

/// Renews a recovery mark for as long as it lives. One mark lasts for one grace period, and a recovery may take longer
/// to write the versions that need its documents.
package final class StandingMark: Sendable {
    private let renewal: Task<Void, Never>

    /// - Throws: `ObjectStoreError` if the first mark cannot be placed.
    package init(
        in bucket: DocumentBucket, every interval: Duration = .seconds(3_600),
        _ workspace: Workspace
    ) async throws {
        try await bucket.placeRecoveryMark()
        renewal = Task.detached {
            while (try? await Task.sleep(for: interval)) != nil {
                do { try await bucket.placeRecoveryMark() } catch {
                    guard !Task.isCancelled else { return }
                    workspace.warn(
                        "cannot renew the recovery mark in the document bucket: \(error); run `spinectl documents repair` afterwards"
                    )
                }
            }
        }
    }

    deinit { renewal.cancel() }
}
