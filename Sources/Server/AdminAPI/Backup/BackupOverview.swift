import BackupRepository
import Cryptography
import Foundation
import ObjectStorage
import Primitives
import RecordModel
import RecordStore
import StoreAPI
import Synchronization
import WireProtocol

/// The status of backups, with the latest scheduled recovery points. It needs none of the offline keys.
package struct BackupOverview: Sendable {
    package struct Point: Sendable {
        package var sequence: UInt64
        package var covered: UTCTime
        /// nil while its manifest is being read.
        package var size: PointSize?
    }

    package var status: Spine_V1_BackupStatus
    /// Newest first.
    package var points: [Point]
    package var survey = RepositorySurvey()
}

/// What a recovery point's manifest says.
package enum PointSize: Sendable {
    /// `bytes` is the sum of its packs, as in `spinectl backup list`.
    case known(bytes: Int, versions: UInt64, keepUntil: UTCTime)
    /// The manifest cannot be read, for this reason.
    case unknown(String)
}

extension BackupScheduler {
    private static let pointsMax = 10
    /// The record is also written when the alarm changes.
    private static let progressVersionsMax = 200

    /// The points come from the history of the progress record, and the rest is read in the background.
    package func overview(_ context: RequestContext) async throws -> BackupOverview {
        var (records, status) = try await status(.linearizable, context)
        if let position = standbyPosition { status.standby = position }
        guard let repository = records.settings?.repository, let signers = records.key?.signers
        else {
            return BackupOverview(status: status, points: [])
        }
        let versions = try await store.reading(.serializable, context.with(.system)) {
            try $0.history(of: BackupProgress.key, limit: Self.progressVersionsMax)
        }
        var points: [BackupOverview.Point] = []
        for version in versions where points.count < Self.pointsMax {
            guard case .put(let record) = version.kind else { continue }
            let progress = try JSONDecoder().decode(BackupProgress.self, from: Data(record.value))
            guard progress.repository == repository, let point = progress.point,
                point.sequence < points.last?.sequence ?? .max
            else { continue }
            points.append(BackupOverview.Point(sequence: point.sequence, covered: point.covered))
        }
        return BackupOverview(
            status: status, points: pointSizes.filled(points, in: repository, signers: signers),
            survey: surveyor.survey(of: repository, signers: signers, now: store.now))
    }
}

/// Reads manifests in the background and caches their sizes, so that a slow repository delays no request, and
/// requests add no load to it.
final class PointSizes: Sendable {
    private static let retryInterval: Duration = .seconds(60)

    private struct Key: Hashable {
        var repository: String
        var sequence: UInt64
        var covered: UTCTime
    }

    private struct State {
        var sizes: [Key: (size: PointSize, read: ContinuousClock.Instant)] = [:]
        var isReading = false
    }

    private let state = Mutex(State())

    func filled(_ points: [BackupOverview.Point], in repository: String, signers: [Signer])
        -> [BackupOverview.Point]
    {
        let keys = points.map {
            Key(repository: repository, sequence: $0.sequence, covered: $0.covered)
        }
        return state.withLock { state in
            state.sizes = state.sizes.filter { keys.contains($0.key) }
            let wanted = keys.filter { key in
                guard let (size, read) = state.sizes[key] else { return true }
                guard case .unknown = size else { return false }
                return ContinuousClock.now - read > Self.retryInterval
            }
            if !wanted.isEmpty, !state.isReading {
                state.isReading = true
                Task { await self.read(wanted, signers: signers) }
            }
            return zip(points, keys).map { point, key in
                BackupOverview.Point(
                    sequence: point.sequence, covered: point.covered, size: state.sizes[key]?.size)
            }
        }
    }

    private func read(_ keys: [Key], signers: [Signer]) async {
        for key in keys {
            let size = await Self.size(of: key, signers: signers)
            state.withLock { $0.sizes[key] = (size, .now) }
        }
        state.withLock { $0.isReading = false }
    }

    private static func size(of key: Key, signers: [Signer]) async -> PointSize {
        do {
            let repository = try RepositoryLocation(parsing: key.repository).openExisting()
            guard let stored = try await StoredManifest.find(key.sequence, in: repository) else {
                return .unknown("\(ChainManifest.key(key.sequence)) is missing or damaged")
            }
            let manifest = stored.manifest
            guard signers.contains(stored.signer), manifest.kind == .point,
                manifest.covered == key.covered
            else {
                return .unknown("manifest \(key.sequence) is not the one that this cluster wrote")
            }
            return .known(
                bytes: manifest.packs.reduce(0) { $0 + $1.bytes },
                versions: manifest.keyspaces.reduce(0) { $0 + $1.rowCount },
                keepUntil: manifest.keepUntil)
        } catch {
            return .unknown("\(error)")
        }
    }
}
