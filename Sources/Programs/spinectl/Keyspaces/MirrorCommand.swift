import ArgumentParser
import Foundation
import OperatorTools
import Primitives
import RecordModel
import SpineClient
import Threading
import Transfers
import WireProtocol
import RecoveryRestore

/// RPCs: `spine.v1.Transfer` at both sides, or etcd's KV, Watch and Lease at the source.
struct MirrorCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "mirror",
        abstract: "Migrate a keyspace from another cluster or etcd.",
        discussion: """
            Use `mirror` to move keys and values from a source that stays in use until the cutover. Use `backup \
            restore` if you have a backup or a file from `etcdctl snapshot save`, and `put` or `txn` for a few keys. \
            For the resources of another FHIR server, use `fhir migrate`.
            """,
        examples: [
            #"""
            spinectl mirror start --from old:2379 --endpoints new:2379 \
            --keyspace prescriptions
            """#
        ],
        subcommands: [Start.self, Status.self, Verify.self, MirrorCutoverCommand.self, Abort.self])

    struct Start: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "start",
            abstract: "Copy the source and follow it until cutover or abort.",
            discussion:
                "The progress is stored in the target, so running it again continues the mirror.",
            examples: [
                #"""
                spinectl mirror start --from old:2379 --endpoints new:2379 \
                --keyspace prescriptions
                """#
            ])

        @OptionGroup var options: MirrorOptions
        @OptionGroup var settings: MirrorSettingsOption
        @Flag(help: "Exit once the target has caught up. The mirror stays in place.")
        var untilCaughtUp = false
        @Flag(help: "Copy from an encrypted cluster into one without encryption.")
        var allowUnencrypted = false

        func run() async throws {
            try options.connection.requireNamedCluster()
            if !allowUnencrypted, !options.fromEtcd { try await requireEncryption() }
            warnOfAbsoluteLinks(to: options.sourceKeyspace, copiedAs: options.connection.keyspace)
            try await options.run { [untilCaughtUp, settings] sides in
                let status: TransferPage = try sides.target.read(.status)
                let before: TransferState = status.state
                // A service can change its base only while that serves. Any other target may yet be refused.
                let isNew: Bool =
                    try before.phase == .serving && status.revision == .initial
                    && sides.source.read(.status).state.phase == .serving
                if isNew { try sides.carrySettings(settings, opens: false) }
                var transfer = try sides.mirror.start(
                    id: MirrorOptions.newID(), releaseFailed: Self.warnIfRefused)
                if !isNew { try sides.carrySettings(settings, opens: false) }
                if [.fenced, .abandoned].contains(before.phase), !before.isDiscarded {
                    try sides.noteClosedCopy(exists: false)
                }
                complain(
                    "mirror \(transfer.id): \(transfer.cursor.isCopied ? "following" : "copying") \(sides.origin)"
                )
                do { try Self.follow(&transfer, untilCaughtUp: untilCaughtUp) } catch let ended
                    as Transfer.Ended
                {
                    return print(
                        ended.isOpened ? "the cutover is complete" : "the mirror has been aborted")
                }
                print("the target has caught up, at revision \(transfer.cursor.legs[0].revision)")
            }
        }

        private func requireEncryption() async throws {
            try await options.withSource { source, target in
                let state: String? = try await SpineParty.naming(isSource: true) {
                    try await Self.encryption(of: source)
                }
                guard let state, try await !target.isEncrypted() else { return }
                throw OperatorError(
                    "the source \(state), and the target would store its records in clear text; "
                        + "start the target's members with --encryption-key-file, or add --allow-unencrypted"
                )
            }
        }

        /// nil if the source is known not to be encrypted.
        private static func encryption(of source: SpineClient) async throws -> String? {
            do {
                let settings = try await source.clusterSettings().settings
                return settings.contains { $0.name == "encryption" && $0.value == "on" }
                    ? "is encrypted at rest" : nil
            } catch {
                guard error.grpcStatus == 7 else { throw error }
                return "may be encrypted at rest (its user needs the role backup to find out)"
            }
        }

        /// Copying needs only read permission at the source.
        private static func warnIfRefused(_ error: any Error) throws {
            guard error is OperatorError || (error as? SpineError)?.code == .refused else {
                throw error
            }
            complain(
                "warning: cannot make sure that the previous abort finished (\(error)). "
                    + "If it was interrupted, a delayed cutover may still fence the source")
        }

        private static func follow(_ transfer: inout Transfer, untilCaughtUp: Bool) throws {
            var (nextRenewal, nextRefresh) = (ContinuousClock.now, ContinuousClock.now)
            var isFailing = false
            while true {
                do {
                    if nextRefresh <= .now {
                        try transfer.refresh()
                        nextRefresh = .now + .seconds(1)
                    }
                    let isCurrent = try transfer.step()
                    if nextRenewal <= .now || isCurrent && untilCaughtUp {
                        try transfer.renewHolds()
                        if !isCurrent {
                            complain(
                                "\(transfer.cursor.rows) versions copied, \(transfer.lag) revisions behind"
                            )
                        }
                        nextRenewal = .now + .seconds(10)
                    }
                    if isFailing { complain("both sides respond again") }
                    isFailing = false
                    if isCurrent, untilCaughtUp { return }
                    if isCurrent { Thread.sleep(forTimeInterval: 0.05) }
                } catch let error as SpineError where error.code == .unavailable && !untilCaughtUp {
                    if !isFailing { complain("\(error); trying again") }
                    isFailing = true
                    Thread.sleep(forTimeInterval: 1)
                }
            }
        }
    }

    struct Status: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "status",
            abstract: "Show the state of source and target, and the lag.",
            discussion:
                "Without a source, it shows the state of the one keyspace that it is given.",
            examples: [
                #"""
                spinectl mirror status --from old:2379 --endpoints new:2379 \
                --keyspace prescriptions
                """#
            ]
        )

        @OptionGroup var options: MirrorOptions
        @OptionGroup var output: OutputOptions

        private struct Report: Encodable {
            var mirror: String?
            var source: String
            var sourceState: String
            var sourceRevision: Int64
            var targetState: String
            var targetRevision: Int64
            var versionsCopied: UInt64?
            var lagRevisions: Int64?
            /// The age of the oldest change that the target lacks.
            var lagSeconds: Double?
        }

        private struct Side: Encodable {
            var state: String
            var revision: Int64
            var mirror: String?
            var source: String?
        }

        private func showOneSide() async throws {
            try await options.withTarget { client in
                let page = try await client.transfer(.read(.status))
                let side = Side(
                    state: "\(page.state.phase)", revision: page.revision.rawValue,
                    mirror: page.state.id.isEmpty ? nil : page.state.id,
                    source: (try? TransferCursor(decoding: page.state.cursor))?.origin)
                try output.print(
                    columns: ["STATE", "REVISION", "LAST MIRROR", "SOURCE"],
                    rows: [
                        [
                            side.state, "\(side.revision)", printable(side.mirror ?? ""),
                            printable(side.source ?? ""),
                        ]
                    ], json: side)
            }
        }

        func run() async throws {
            guard options.namesSource else { return try await showOneSide() }
            try await options.run { [output] sides in
                let (target, source) = (
                    try sides.target.read(.status), try sides.source.read(.status)
                )
                var report = Report(
                    source: sides.origin, sourceState: "\(source.state.phase)",
                    sourceRevision: source.revision.rawValue,
                    targetState: "\(target.state.phase)", targetRevision: target.revision.rawValue)
                if target.state.phase == .loading || target.state.phase == .following {
                    let transfer = try sides.mirror.resume()
                    let reached = transfer.cursor.legs[0].revision
                    (report.mirror, report.versionsCopied) = (transfer.id, transfer.cursor.rows)
                    report.lagRevisions = max(0, source.revision.rawValue - reached.rawValue)
                    if !sides.isEtcd, transfer.cursor.isCopied {
                        var rows = try sides.source.read(
                            .changes(.everything, after: reached, through: nil, .rows)
                        ).content[...]
                        let oldest =
                            rows.isEmpty
                            ? nil : Double(try RowView(taking: &rows).microseconds) / 1e6
                        report.lagSeconds =
                            oldest.map {
                                max(0, ((Date().timeIntervalSince1970 - $0) * 10).rounded() / 10)
                            } ?? 0
                    }
                }
                var rows = [
                    ["source", report.sourceState, "\(report.sourceRevision)"],
                    ["target", report.targetState, "\(report.targetRevision)"],
                ]
                if source.state.phase == .loading || source.state.phase == .following {
                    rows.append([
                        "the source is itself the target of a mirror; are the sides swapped?"
                    ])
                }
                if let mirror = report.mirror, let lag = report.lagRevisions {
                    let seconds = report.lagSeconds.map { " and \($0) s" } ?? ""
                    rows.append([
                        "mirror \(mirror): \(report.versionsCopied ?? 0) versions copied, \(lag) revisions\(seconds) behind"
                    ])
                }
                try output.print(
                    columns: ["SIDE", "STATE", "REVISION"], rows: rows, json: report,
                    inSnakeCase: true)
            }
        }
    }

    struct Verify: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "verify",
            abstract: "Catch up, then compare the digests of all records in source and target.",
            examples: [
                #"""
                spinectl mirror verify --from old:2379 --endpoints new:2379 \
                --keyspace prescriptions
                """#
            ])

        @OptionGroup var options: MirrorOptions
        @OptionGroup var output: OutputOptions

        private struct Report: Encodable {
            var revision: Int64
            var versions: UInt64
            var digest: String
        }

        func run() async throws {
            try await options.run { [output] sides in
                var transfer = try sides.mirror.resume()
                defer { sides.mirror.endVerification(of: transfer) }
                let found = try sides.mirror.verify(&transfer)
                let report = Report(
                    revision: found.revisions[0].rawValue, versions: found.count,
                    digest: "\(found.digest)")
                try output.print(
                    line: "OK",
                    "both sides are equal through revision \(report.revision): \(report.versions) versions, digest \(report.digest)",
                    json: report)
            }
        }
    }

    struct Abort: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "abort",
            abstract: "End the mirror, and reopen a fenced source to writes.",
            discussion:
                "The target stays closed. It keeps a complete copy, and an incomplete one is erased.",
            examples: [
                #"""
                spinectl mirror abort --from old:2379 --endpoints new:2379 \
                --keyspace prescriptions
                """#
            ])

        @OptionGroup var options: MirrorOptions
        @Flag(
            help:
                "Release the source alone. Use it only if the target is lost for good: if it was opened, both take writes."
        )
        var targetIsLost = false
        @Flag(
            help:
                "Then open the target as an unrelated keyspace, with what it has copied. Both sides take writes."
        )
        var openTarget = false

        func validate() throws {
            guard !targetIsLost || !openTarget else {
                throw ValidationError("a lost target cannot be opened")
            }
        }

        func run() async throws {
            try options.connection.requireNamedCluster()
            guard targetIsLost else {
                return try await options.run { [openTarget] sides in
                    if sides.base != nil, try sides.target.read(.status).state.phase == .following {
                        var transfer: Transfer = try sides.mirror.resume()
                        try sides.noteClosedCopy(exists: true)
                        do { try transfer.catchUp() } catch {
                            complain(
                                "warning: the target may keep records that the source has expunged, so delete it: \(error)"
                            )
                        }
                    }
                    try sides.mirror.abort()
                    let target = try sides.target.read(.status)
                    guard target.state.phase == .abandoned else {
                        return print("OK  the mirror is aborted, and the target is empty")
                    }
                    guard openTarget else {
                        return print(
                            "OK  the mirror is aborted; the target \(target.state.isDiscarded ? "is empty, and " : "")stays closed, unless you repeat this with --open-target"
                        )
                    }
                    if target.state.isDiscarded {
                        try sides.target.apply(.release, for: target.state.id, after: target.state)
                    } else {
                        try MirrorOptions.forceOpen(
                            sides.target, skipsRevisions: target.revision > .initial)
                        try sides.noteClosedCopy(exists: false)
                    }
                    print("OK  the mirror is aborted, and both sides take writes")
                }
            }
            try await options.withSource { client, target in
                try await MirrorOptions.requireLost(target, "target")
                let source = SpineParty(client, isSource: true)
                try await offload {
                    let state = try source.read(.status).state
                    guard state.phase == .fenced else {
                        throw OperatorError("the source is \(state.phase), not fenced")
                    }
                    try Mirror.release(source, fencedFor: state.id)
                }
            }
            print("OK  the source takes writes again")
        }
    }
}
