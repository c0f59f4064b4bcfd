import AdminAPI
import JSON
import Primitives
import RPC
import StoreAPI
import WireProtocol

extension ConsoleService {
    func backupStatus(_ context: RequestContext) async throws -> HTTP1Response {
        let overview = try await backups.overview(context)
        let status = overview.status
        guard status.hasSettings else { return .json(["isEnabled": false]) }
        return .json([
            "isEnabled": true, "isPaused": .bool(status.paused), "alarm": .string(status.alarm),
            "repository": .string(status.settings.repository),
            "fullEverySeconds": .integer(status.settings.fullEverySeconds),
            "objectLock": .string(status.settings.objectLock),
            "now": .time(microseconds: status.nowUs),
            "archivedThrough": .time(microseconds: status.archivedThroughUs),
            "points": .array(overview.points.map(Self.point)),
        ])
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
