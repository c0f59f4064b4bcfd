import ArgumentParser
import Foundation
import OperatorTools
import RecordModel
import SpineClient
import Threading
import Transfers

struct MirrorCutoverCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "cutover",
        abstract: "Switch writes from the source to the target.",
        discussion:
            "It verifies the target, fences the source, copies the last changes and opens the target.",
        examples: [
            #"""
            spinectl mirror cutover --from old:2379 --endpoints new:2379 \
            --keyspace prescriptions
            """#
        ])

    @OptionGroup var options: MirrorOptions
    @OptionGroup var settings: MirrorSettingsOption
    @OptionGroup var output: OutputOptions
    @Flag(help: "For etcd, which cannot be fenced: you have stopped all its writers.")
    var writersAreStopped = false
    @Flag(
        help:
            "Open the target as it is, without the source. Changes that it lacks, leases and sessions are lost."
    )
    var sourceIsLost = false

    private struct Report: Encodable {
        var revision: Int64
        var versionsVerified: UInt64
        /// From the fence to the opening.
        var pauseMs: Int
    }

    func validate() throws {
        guard sourceIsLost || writersAreStopped == options.fromEtcd else {
            throw ValidationError(
                options.fromEtcd
                    ? "etcd cannot be fenced: stop its writers, and then give --writers-are-stopped"
                    : "--writers-are-stopped is only for --from-etcd")
        }
    }

    func run() async throws {
        try options.connection.requireNamedCluster()
        guard !sourceIsLost else {
            if options.namesSource {
                try await options.withSource { source, _ in
                    try await MirrorOptions.requireLost(source, "source")
                }
            }
            return try await options.withTarget { client in
                try await offload {
                    try MirrorOptions.forceOpen(
                        SpineParty(client, isSource: false), skipsRevisions: true)
                }
                let revision = try await client.transfer(.read(.status)).revision.rawValue
                var note =
                    "the target takes writes, and keeps all history until you set its retention. Keep the source stopped."
                if KeyspaceID(name: options.connection.keyspace)?.isFHIR == true {
                    note +=
                        " As after a restore, EPS warns of supplies that may be missing, PDS needs a new block of NHS numbers, "
                        + "and Subscriptions wait for `spinectl backup release`."
                }
                try output.print(
                    line: "OK", note,
                    json: Report(revision: revision, versionsVerified: 0, pauseMs: 0),
                    inSnakeCase: true)
            }
        }
        try await options.run { [output, settings] sides in
            guard try !sides.mirror.isCutOver() else {
                let report = Report(
                    revision: try sides.source.read(.status).revision.rawValue, versionsVerified: 0,
                    pauseMs: 0)
                return try output.print(
                    line: "OK", "the cutover was complete already", json: report,
                    inSnakeCase: true)
            }
            let report = try Self.cutOver(sides, settings)
            try output.print(
                line: "OK",
                "the target takes writes from revision \(report.revision) on; they paused for \(report.pauseMs) ms",
                json: report, inSnakeCase: true)
        }
    }

    private static func cutOver(_ sides: MirrorOptions.Sides, _ settings: MirrorSettingsOption)
        throws -> Report
    {
        let mirror = sides.mirror
        var transfer = try mirror.resume()
        try sides.carrySettings(settings, opens: true)
        defer { mirror.endVerification(of: transfer) }
        var verified = try mirror.interruptedCutover(transfer) ?? mirror.verify(&transfer)
        try transfer.verifyChanges(&verified, mirror.form)
        if sides.isEtcd {
            Thread.sleep(forTimeInterval: 1)
            guard try sides.source.read(.status).revision == verified.revisions[0] else {
                throw OperatorError("etcd still takes writes; stop all its clients first")
            }
        }
        try sides.noteClosedCopy(exists: true)
        let began = ContinuousClock.now
        do {
            try mirror.cutOver(&transfer, &verified)
        } catch {
            if (try? mirror.interruptedCutover(transfer) == nil) != true, !sides.isEtcd {
                complain(
                    "the source may be fenced: run cutover again, or abort, so that one side takes writes"
                )
            }
            throw error
        }
        let pause = Int((ContinuousClock.now - began) / .milliseconds(1))
        mirror.releaseHolds(of: transfer.id)
        let revision = transfer.cursor.legs[0].revision
        if sides.isEtcd, let last = try? sides.source.read(.status).revision, last != revision {
            throw OperatorError(
                "the target is open at revision \(revision), but etcd has gone on to \(last): the target lacks those changes"
            )
        }
        return Report(revision: revision.rawValue, versionsVerified: verified.count, pauseMs: pause)
    }
}
