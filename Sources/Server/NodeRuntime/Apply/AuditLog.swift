import Logging
import Primitives
import RecordModel
import RecordStore
import StoreAPI

/// Logs the operations that change what a keyspace keeps or may erase (docs/client/records.md, "Audit
/// trail"). The node that receives a request logs the client; every replica logs the effect when it
/// applies the entry, so the trace does not depend on one node or on the client's connection.
struct AuditLog: Sendable {
    let logger: Logger

    func requested(_ operation: String, in keyspace: KeyspaceID, by client: Caller) {
        logger.notice(
            "\(operation) requested",
            metadata: ["keyspace": "\(keyspace)", "client": "\(client.address ?? "local")"])
    }

    func refused(_ operation: String, in keyspace: KeyspaceID, because reason: String) {
        logger.notice(
            "\(operation) refused", metadata: ["keyspace": "\(keyspace)", "reason": "\(reason)"])
    }

    func applied(_ entry: AppliedEntry, in keyspace: KeyspaceID) {
        for event in entry.auditEvents {
            // The archive and mirrors move their holds every few seconds.
            if case .holdSet(let hold, _?) = event, hold.isInternal { continue }
            var (level, message, fields) = Self.describe(event)
            fields["keyspace"] = "\(keyspace)"
            fields["index"] = "\(entry.index)"
            logger.log(level: level, "\(message)", metadata: fields.mapValues { .string($0) })
        }
    }

    private static func describe(_ event: AuditEvent) -> (Logger.Level, String, [String: String]) {
        switch event {
        case .retentionSet(let previous, let new, let erasesHistory):
            let keepsAll = new.keepsAll(of: previous)
            return (
                keepsAll ? .notice : .warning,
                keepsAll ? "retention set" : "retention set: history may be erased",
                [
                    "retention": text(new), "previous": text(previous),
                    "erase_history": "\(erasesHistory)",
                ]
            )
        case .holdSet(let hold, let previous):
            var described = fields(hold)
            described["previous_revision"] = previous.map { "\($0.revision)" }
            described["previous_expiry_us"] = previous.map { "\($0.expiry)" }
            return (.notice, "hold set", described)
        case .holdReleased(let hold): return (.notice, "hold released", fields(hold))
        case .holdExpired(let hold): return (.notice, "hold expired", fields(hold))
        case .historyFloorRaised(let previous, let new):
            return (
                .warning, "history floor raised: older versions are erased",
                ["floor": "\(new)", "previous": "\(previous)"]
            )
        case .restoreBegun(let restoreID, let revision, let discardedID):
            var described = ["restore": text(restoreID), "revision": "\(revision)"]
            described["discarded_restore"] = discardedID.map { text($0) }
            return (.notice, "restore begun", described)
        case .restoreActivated(let restoreID, let gap, let historyFloor):
            return (
                .notice, "restore activated",
                [
                    "restore": text(restoreID), "revision": "\(gap.point)",
                    "resumed_revision": "\(gap.resumed)", "floor": "\(historyFloor)",
                ]
            )
        case .restoreAborted(let restoreID, let rows):
            return (
                .warning, "restore aborted",
                ["restore": text(restoreID), "rows_dropped": "\(rows)"]
            )
        case .transferred(let id, let phase, let revision):
            return (
                .notice, "transfer phase changed",
                ["transfer": text(id), "phase": "\(phase)", "revision": "\(revision)"]
            )
        case .expunged(let revision, let versions):
            return (
                .warning, "record expunged", ["revision": "\(revision)", "versions": "\(versions)"]
            )
        }
    }

    private static func fields(_ hold: RetentionHold) -> [String: String] {
        [
            "hold": String(decoding: hold.name, as: UTF8.self), "revision": "\(hold.revision)",
            "expiry_us": "\(hold.expiry)",
        ]
    }

    private static func text(_ retention: Retention) -> String {
        switch retention {
        case .all: "all"
        case .uncompacted: "uncompacted"
        case .age(let seconds): "age:\(seconds)s"
        case .revisions(let count): "revisions:\(count)"
        }
    }

    /// Clients choose restore IDs; a line break in one must not forge a log line.
    private static func text(_ restoreID: String) -> String {
        restoreID.unicodeScalars.map { $0.escaped(asASCII: true) }.joined()
    }
}
