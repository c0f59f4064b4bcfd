import AdminAPI
import BackupRepository
import JSON
import Primitives
import RPC
import StoreAPI
import WireProtocol

extension ConsoleService {
    private static let drawnPointsMax = 1_000
    private static let barsMax: UInt64 = 120
    private static let barSeconds: [UInt64] = [10, 30, 60, 120, 300, 600, 900]

    func backupStatus(_ context: RequestContext) async throws -> HTTP1Response {
        let overview = try await sources.backups.overview(context)
        let status = overview.status
        if status.hasStandby {
            let position: Spine_V1_StandbyPosition = status.standby
            return .json([
                "isEnabled": false, "now": .time(microseconds: status.nowUs),
                "standby": [
                    "source": .string(position.source), "copy": .string(position.copy),
                    "appliedThrough": .time(microseconds: position.throughUs),
                    "copiedThrough": .time(microseconds: position.fetchedUs),
                    "delaySeconds": .integer(position.delaySeconds),
                    "failure": .string(position.failure),
                ],
            ])
        }
        guard status.hasSettings else { return .json(["isEnabled": false]) }
        return .json([
            "isEnabled": true, "isPaused": .bool(status.paused), "alarm": .string(status.alarm),
            "repository": .string(status.settings.repository),
            "fullEverySeconds": .integer(status.settings.fullEverySeconds),
            "objectLock": .string(status.settings.objectLock),
            "now": .time(microseconds: status.nowUs),
            "archivedThrough": .time(microseconds: status.archivedThroughUs),
            "points": .array(overview.points.map(Self.point)),
            "survey": Self.survey(overview.survey),
        ])
    }

    private static func survey(_ survey: RepositorySurvey) -> JSONValue {
        var object = JSONObject()
        object["failure"] = survey.failure.map { .string($0) } ?? .null
        guard let summary = survey.summary else { return .object(object) }
        object["readAt"] = .time(microseconds: survey.readAt?.microseconds ?? 0)
        object["isBehind"] = .bool(summary.isBehind)
        object["hasEarlierChanges"] = .bool(summary.hasEarlierSegments)
        // Rounded inwards, so that both ends can be restored. A single moment is rounded up.
        object["restorable"] = .array(
            summary.restorable.map { period in
                let from = period.lowerBound.microseconds + 999
                return [
                    "from": .time(microseconds: from),
                    "through": .time(microseconds: max(from, period.upperBound.microseconds)),
                ]
            })
        object["points"] = .array(
            summary.points.suffix(drawnPointsMax).map {
                [
                    "time": .time(microseconds: $0.time.microseconds),
                    "isFull": .bool($0.base == nil),
                ]
            })
        object["changes"] = changes(summary.segments)
        return .object(object)
    }

    /// The versions that were archived in each of up to `barsMax` equal periods; null without segments.
    private static func changes(_ segments: [ChainSurvey.Segment]) -> JSONValue {
        let times = segments.map { $0.covered.microseconds / 1_000_000 }
        guard let first = times.min(), let last = times.max() else { return .null }
        let width =
            barSeconds.first { last / $0 - first / $0 < barsMax } ?? (last - first) / (barsMax - 2)
        var bars = [UInt64](repeating: 0, count: Int(last / width - first / width) + 1)
        for (time, segment) in zip(times, segments) {
            bars[Int(time / width - first / width)] &+= segment.versions
        }
        return [
            "from": .integer(first / width * width * 1_000), "barSeconds": .integer(width),
            "versions": .array(bars.map { .integer($0) }),
        ]
    }

    private static func point(_ point: BackupOverview.Point) -> JSONValue {
        var object = JSONObject()
        object["sequence"] = .integer(point.sequence)
        object["covered"] = .time(microseconds: point.covered.microseconds)
        switch point.size {
        case nil: break
        case .unknown(let problem): object["problem"] = .string(problem)
        case .known(let bytes, let versions, let keepUntil):
            object["bytes"] = .integer(bytes)
            object["versions"] = .integer(versions)
            object["keepUntil"] = .time(microseconds: keepUntil.microseconds)
        }
        return .object(object)
    }
}
