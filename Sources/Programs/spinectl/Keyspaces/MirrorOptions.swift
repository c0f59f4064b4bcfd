import Primitives
import ArgumentParser
import Foundation
import OperatorTools
import RecordModel
import RecordStore
import RecoveryRepository
import RecoveryRestore
import SpineClient
import Threading
import Transfers

/// Both sides of a mirror. The usual connection options name the target.
struct MirrorOptions: ParsableArguments {
    @OptionGroup var connection: ConnectionOptions
    @Option(help: ArgumentHelp("The source's comma-separated HOST:PORT.", valueName: "endpoints"))
    var from: String?
    @Option(help: ArgumentHelp("A context that names the source.", valueName: "name"))
    var fromContext: String?
    @Option(
        help: ArgumentHelp(
            "The source's keyspace. (default: the target's name)", valueName: "keyspace"))
    var fromKeyspace: String?
    @Flag(help: "The source is etcd.")
    var fromEtcd = false
    @Option(help: "As --cacert, for the source.") var fromCacert: String?
    @Option(help: "As --cert, for the source.") var fromCert: String?
    @Option(help: "As --key, for the source.") var fromKey: String?
    @Option(
        help: ArgumentHelp(
            "As --credentials, for the source. The target's are never sent there.",
            valueName: "file"))
    var fromCredentials: String?

    /// The parties block, so they are used on a thread of their own.
    struct Sides: Sendable {
        var source: any TransferParty & Sendable
        var target: SpineParty
        var origin: String
        var isEtcd: Bool
        /// Stands in for the target of a FHIR base.
        var documents: MirroredDocuments?

        /// The source, if it is a FHIR base.
        var base: SpineClient?
        var settings: MirroredSettings?

        func carrySettings(_ option: MirrorSettingsOption, opens: Bool) throws {
            guard let settings, !option.keepSettings else { return }
            try waitFor { try await settings.carry(opens: opens) }
        }

        func noteClosedCopy(exists: Bool) throws {
            guard let base else { return }
            try waitFor { try await base.noteClosedCopy(exists: exists) }
            if exists { complain(MirrorOptions.closedCopyNotice) }
        }

        var mirror: Mirror {
            let receiver: any TransferParty = if let documents { documents } else { target }
            return Mirror(source: source, target: receiver, origin: origin, isEtcd: isEtcd)
        }
    }

    static let closedCopyNotice: String =
        "the closed side keeps its records, so the hold \(RetentionHold.closedCopyName) stops $expunge and retention "
        + "at the side that serves. Release it once you have deleted the closed side"

    static func newID() -> String { hexadecimal(.random(in: 1 << 60 ... .max)) }

    func validate() throws {
        let details = [fromKeyspace, fromCacert, fromCert, fromKey, fromCredentials]
        guard namesSource || !fromEtcd && details.allSatisfy({ $0 == nil }) else {
            throw ValidationError("the other --from-… options need --from or --from-context")
        }
        guard (fromCert == nil) == (fromKey == nil) else {
            throw ValidationError("--from-cert and --from-key must be given together")
        }
        guard !fromEtcd || fromKeyspace == nil else {
            throw ValidationError("etcd has no keyspaces: leave out --from-keyspace")
        }
    }

    var namesSource: Bool { from != nil || fromContext != nil }

    /// Refuses to treat a side as lost while it responds.
    static func requireLost(_ client: SpineClient, _ side: String) async throws {
        do throws(SpineError) { _ = try await client.transfer(.read(.status)) } catch {
            guard error.code == .unavailable || error.cause == .keyspaceNotFound else {
                throw error
            }
            return
        }
        throw OperatorError("the \(side) responds, so it is not lost; nothing was done")
    }

    /// Opens a target as it is.
    ///
    /// - Parameter skipsRevisions: so that none which the source has issued is issued again.
    static func forceOpen(_ target: SpineParty, skipsRevisions: Bool) throws {
        let now = UInt64(Date().timeIntervalSince1970 * 1e6)
        try Mirror.forceOpen(
            target, id: newID(),
            jump: skipsRevisions ? { RevisionJump.target(from: $0, atMicroseconds: now) } : nil)
    }

    var sourceKeyspace: String {
        fromEtcd ? "default" : fromKeyspace ?? connection.keyspace
    }

    private func sourceClient(keyspace: String) throws -> SpineClient {
        guard namesSource else {
            throw ValidationError("name the source with --from or --from-context")
        }
        return try connection.client(
            ofContext: fromContext, keyspace: keyspace,
            overriding: [
                .endpoints: from, .credentials: fromCredentials, .cacert: fromCacert,
                .cert: fromCert, .key: fromKey,
            ])
    }

    func run(_ body: @escaping @Sendable (Sides) throws -> Void) async throws {
        let isFHIR = [sourceKeyspace, connection.keyspace].map {
            KeyspaceID(name: $0)?.isFHIR == true
        }
        guard isFHIR[0] == isFHIR[1] else {
            throw ValidationError("a FHIR base can be mirrored only to a FHIR base")
        }
        try await withSource { source, target in
            let sourceID = try await SpineParty.naming(isSource: true) {
                try await source.clusterID()
            }
            let targetID = try await SpineParty.naming(isSource: false) {
                try await target.clusterID()
            }
            guard sourceID != targetID || sourceKeyspace != connection.keyspace else {
                throw OperatorError(
                    "source and target are the same keyspace, or clusters with the same ID")
            }
            let sides = Sides(
                source: fromEtcd ? try await EtcdParty(source) : SpineParty(source, isSource: true),
                target: SpineParty(target, isSource: false),
                origin: fromEtcd
                    ? "etcd \(hexadecimal(sourceID))"
                    : "keyspace \(sourceKeyspace) of cluster \(hexadecimal(sourceID))",
                isEtcd: fromEtcd,
                documents: isFHIR[0]
                    ? MirroredDocuments(
                        from: source, to: target, workspace: Workspace(say: complain)) : nil,
                base: isFHIR[0] ? source : nil, settings: isFHIR[0] ? mirroredSettings : nil)
            try await offload { try body(sides) }
        }
    }

    private var mirroredSettings: MirroredSettings {
        MirroredSettings(
            from: .init(base: sourceKeyspace) { try sourceClient(keyspace: $0) },
            to: .init(base: connection.keyspace) { try connection.client(keyspace: $0, as: nil) },
            workspace: Workspace(say: complain))
    }

    /// Connects to neither yet.
    func withSource(_ body: (_ source: SpineClient, _ target: SpineClient) async throws -> Void)
        async throws
    {
        try await withTarget { target in
            try await sourceClient(keyspace: sourceKeyspace).closing { try await body($0, target) }
        }
    }

    func withTarget(_ body: (SpineClient) async throws -> Void) async throws {
        try await connection.run { target in
            do { try await body(target) } catch let failure as TransferFailure {
                let keys = failure.keys.map {
                    " (keys from \"\(display($0.lower))\" to \($0.upper.map { "\"\(display($0))\"" } ?? "the end"))"
                }
                throw OperatorError(failure.description + (keys ?? ""))
            } catch let ended as Transfer.Ended {
                throw OperatorError(
                    ended.isOpened
                        ? "another command has completed the cutover"
                        : "the mirror has been aborted")
            } catch let error as SpineError where error.isRevisionUnavailable {
                throw OperatorError(
                    "the source has compacted history that the target needs, or was restored to an earlier time (\(error.message)); abort, and mirror into an empty keyspace"
                )
            }
        }
    }
}

struct MirrorSettingsOption: ParsableArguments {
    @Flag(help: "For a FHIR base: neither copy the source's stored settings nor compare them.")
    var keepSettings = false
}
