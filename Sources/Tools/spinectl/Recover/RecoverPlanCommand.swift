import ArgumentParser
import BackupRepository
import Cryptography
import Foundation
import ObjectStorage
import Primitives
import RecordModel
import RecoveryTools
import WireProtocol

struct RecoverPlanCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "plan",
        abstract: "Check keys and rights, pin the backups, find the damage and write a plan.",
        discussion: """
            If the cluster is the source of the backups, the plan reverts the damage in place. If it is empty, the plan \
            restores into it and replays the later writes. Without exclusions, those of the timeline's outliers are \
            left out. The cluster is not changed.
            """,
        examples: [
            #"""
            spinectl recover plan incident --endpoints db:2379 \
            --identity identity.txt --signer signer.txt
            """#,
            #"""
            spinectl recover plan incident --endpoints new:2379 \
            --identity identity.txt --signer signer.txt \
            --repository s3://backups/prod --new-repository s3://backups/prod-2 \
            --trusted-before 2026-03-01T09:30:00Z
            """#,
        ])

    private static let authorsMax = 20

    @OptionGroup var directory: RecoveryDirectory
    @OptionGroup var repository: RepositoryOptions
    @OptionGroup var trust: TrustOptions
    @OptionGroup var exclusions: ExclusionOptions
    @OptionGroup var output: OutputOptions

    @Option(
        help: ArgumentHelp(
            "The last clean moment. (default: just before the first exclusion or outlier)",
            valueName: "time"),
        transform: UTCTime.argument)
    var toTime: UTCTime?

    @Option(
        help: ArgumentHelp(
            "Where backups go afterwards, if the cluster has none enabled. A restored cluster needs its own.",
            valueName: "url"))
    var newRepository: String?

    @Flag(help: "Restore the backups of an encrypted cluster into one without encryption.")
    var allowUnencrypted = false

    private var target: RecoveryTarget { RecoveryTarget(connection: repository.connection) }

    func validate() throws {
        try repository.connection.validateForRecovery()
        guard !trust.signer.signer.isEmpty else {
            throw ValidationError(
                "give --signer: without it, anybody could have written the backups")
        }
    }

    func run() async throws {
        try await reportingFailures {
            let identities = try trust.identities()
            try FileManager.default.createDirectory(
                atPath: directory.path, withIntermediateDirectories: true,
                attributes: [.posixPermissions: 0o700])
            guard
                try directory.has(.log)
                    || FileManager.default.contentsOfDirectory(atPath: directory.path).isEmpty
            else {
                throw refusal("\(directory.path) has other files; choose a new directory")
            }
            try await directory.exclusively {
                guard !directory.has(.progress), !directory.has(.report) else {
                    throw refusal(
                        "the plan in \(directory.path) has begun to run; continue it with `spinectl recover run`, or choose a new directory"
                    )
                }
                let plan = try await rehearse(try await draft(identities))
                try directory.save(plan, as: .plan)
                try RecoverCommand.show(directory, output)
                complain(
                    "next, a second person reads the plan and runs `spinectl recover approve \(directory.path)`"
                )
            }
        }
    }

    @inline(never) private func draft(_ identities: [AgeIdentity]) async throws -> RecoveryPlan {
        complain("[1/4] checking keys and rights")
        let cluster = try await target.id()
        try await target.requireRights(toReplay: [])
        try await target.requireLevel()
        let location = try await repository.location()
        let stated = Incident.statedMoment(toTime, exclusions.exclusions)
        let period = stated.map { Chain.Period(from: min($0, trust.trustedBefore ?? $0), to: nil) }
        var chain = try await trust.chain(at: location, for: period)
        let method = try await method(for: cluster, chain, identities)
        let destination = try await destination(method, after: location)

        complain("[2/4] pinning the backups")
        var warnings: [String] = []
        let pin = try await pin(chain.store, &warnings)

        complain("[3/4] finding the damage")
        if method == .revert {
            if let reason = try await target.awaitArchive() {
                warnings.append(
                    "writes after the archive's end are not examined or undone: \(reason)")
            }
            chain = try await Chain.read(
                chain.store, for: period, trust: chain.trust, workspace: trust.workspace)
        }
        var plan = try await examine(chain, from: stated, method, cluster, location, identities)
        (plan.pin, plan.newRepository) = (pin, destination)
        plan.warnings += warnings
        if plan.needsEncryption, allowUnencrypted {
            plan.needsEncryption = false
            plan.warnings.append(
                "the source was encrypted, and the new cluster may store the records in clear")
        }
        if plan.needsEncryption { try await target.requireEncryption() }
        try await countLaterWrites(for: &plan, chain, identities)
        return plan
    }

    private func method(for cluster: String, _ chain: Chain, _ identities: [AgeIdentity])
        async throws -> RecoveryPlan.Method
    {
        try chain.requireNoFork()
        guard let point = chain.spans.last?.point else {
            throw chain.problems.first?.problem
                ?? BackupProblem(
                    .unreachable, "the repository has no complete recovery point that is trusted")
        }
        _ = try SealedDetails(opening: try await chain.manifest(of: point), with: identities)
        guard hexadecimal(point.cluster) == cluster else {
            try await target.requireEmpty()
            return .restore
        }
        guard trust.trustedBefore == nil else {
            throw refusal(
                "after a break-in, cluster \(cluster) cannot be trusted; give the --endpoints of a new, empty cluster with another --initial-cluster-token"
            )
        }
        return .revert
    }

    private static func absolute(_ location: RepositoryLocation) -> String {
        location.isDirectory ? URL(fileURLWithPath: "\(location)").standardized.path : "\(location)"
    }

    private func destination(_ method: RecoveryPlan.Method, after source: RepositoryLocation)
        async throws -> String
    {
        let given = try newRepository.map { Self.absolute(try RepositoryLocation(parsing: $0)) }
        let status = try await target.backups()
        let current = status.hasSettings ? status.settings.repository : nil
        if let given, let current, given != current {
            throw refusal(
                "the cluster has backups enabled to \(escaped(current)); omit --new-repository")
        }
        let chosen = given ?? current ?? Self.absolute(source)
        guard method == .revert || chosen != Self.absolute(source) else {
            throw refusal(
                "a restored cluster needs a repository of its own; give a --new-repository other than \(chosen)"
            )
        }
        return chosen
    }

    /// The pin ends with the day, so that all of a day's plans share it and later backups are still pruned.
    private func pin(_ store: any ObjectStore, _ warnings: inout [String]) async throws -> String? {
        let day = UTCTime.now.wholeSeconds.prefix(10)
        let pin = try Pin(
            name: "recover-\(day)", to: try UTCTime(parsing: "\(day)T23:59:59Z"),
            reason: "spinectl recover")
        do { try await pin.place(in: store) } catch {
            try Task.checkCancellation()
            warnings.append("the backups are not pinned, so stop `backup prune` yourself: \(error)")
            return nil
        }
        return pin.name
    }

    @inline(never) private func examine(
        _ chain: Chain, from stated: UTCTime?, _ method: RecoveryPlan.Method, _ cluster: String,
        _ location: RepositoryLocation, _ identities: [AgeIdentity]
    ) async throws -> RecoveryPlan {
        let whole = try await chain.withUntrusted(workspace: trust.workspace)
        let trustedEnd = chain.spans.map(\.end).max() ?? .now
        let timeline = try await Timeline(
            of: whole, from: stated.map { min($0.adding(microseconds: 1), trustedEnd) },
            identities: identities, workspace: trust.workspace)
        let incident = try Incident(
            .init(timeline), time: toTime, given: exclusions.exclusions, trustedEnd: trustedEnd)
        let lastWrite = whole.entries.map(\.lastWrite).max() ?? timeline.to
        var plan = RecoveryPlan(
            method, of: incident,
            until: method == .restore ? max(timeline.to, lastWrite) : timeline.to,
            cluster: cluster, repository: Self.absolute(location), trust: chain.trust)
        plan.lastWrite = lastWrite
        plan.warnings += timeline.gaps.filter(\.isSuspect).map(\.description) + timeline.notes
        if method == .revert {
            let lasting = timeline.outliers.filter {
                [.keyspaceDeletion, .retention, .expunge].contains($0.kind)
            }
            .prefix(10).map {
                "a revert cannot undo the \($0); see `spinectl snapshot restore --as`"
            }
            plan.warnings += lasting
            guard !plan.exclusions.isEmpty else {
                throw refusal(
                    lasting.first
                        ?? "the timeline shows no damage to revert; name the bad writes with --exclude NAME@FROM..TO"
                )
            }
        }
        try await plan.describe(
            try await RestorePlan(.time(plan.clean), in: chain, identities: identities), in: chain,
            identities: identities)
        return plan
    }

    @inline(never) private func countLaterWrites(
        for plan: inout RecoveryPlan, _ chain: Chain, _ identities: [AgeIdentity]
    ) async throws {
        let workspace = trust.workspace
        let later = try await LaterTransactions(
            after: plan.clean, in: chain, identities: identities, workspace: workspace)
        let holds = try await LaterHolds(
            later, excluding: plan.unheld, until: plan.until, workspace: workspace)
        if let warning = holds.warning { plan.warnings.append(warning) }
        var unmatched = plan.exclusions
        try await later.forEach { write in
            unmatched.removeAll { Exclusions([$0]).excludes(actor: write.actor, at: write.time) }
        }
        let advice = "check the times and the names; a token's user is jwt:SUBJECT"
        guard plan.method == .restore || unmatched.count < plan.exclusions.count else {
            throw refusal("no archived write matches the exclusions; \(advice)")
        }
        plan.warnings += unmatched.map { "no archived write matches \($0.argument); \(advice)" }
        guard plan.steps.contains(.replay) else { return }
        let found = try await Replay(
            later, until: plan.until, excluding: Exclusions(plan.exclusions), workspace: workspace
        ).summary
        (plan.replayPlan, plan.keyspaces) = (found.plan, found.keyspaces)
        plan.expected.append(
            "later transactions: \(found.selected) to replay, \(found.excluded) excluded")
        plan.expected += found.authors.prefix(Self.authorsMax).map {
            "to replay: \($0.transactions) by \($0.actor)"
        }
        if found.authors.count > Self.authorsMax {
            plan.expected.append("the other authors are in the list of affected patients")
        }
        plan.warnings += found.gaps.map { "\($0)" }
        if found.untrusted > 0 {
            plan.warnings.append(
                "\(found.untrusted.counting("transaction")) reached the archive after the break-in, and an intruder could have forged any author"
            )
        }
        try await target.requireRights(toReplay: plan.keyspaces)
    }

    /// Makes the revert's dry run and the impact report, and replaces the files of an earlier plan.
    @inline(never) private func rehearse(_ draft: RecoveryPlan) async throws -> RecoveryPlan {
        complain("[4/4] listing the affected patients")
        var plan = draft
        let verbs = RecoveryVerbs(
            plan: draft, directory: directory, connection: repository.connection,
            identity: trust.identity, scratchDir: trust.scratchDir)
        if plan.method == .revert {
            let found = try await verbs.revert(isDryRun: true)
            plan.warnings += found.heldSubscriptions + (found.directoryWarnings ?? [])
            plan.revertPlan = found.plan
            plan.expected.append(
                "records: \(found.restored) to restore, \(found.deleted) to delete, \(found.amended) to amend, \(found.kept) to keep and review"
            )
        }
        for file in [RecoveryDirectory.File.plan, .approval, .impact] where directory.has(file) {
            try FileManager.default.removeItem(atPath: directory[file])
        }
        let impact = try await verbs.impact()
        try impact.write(into: directory[.impact])
        let totals = try impact.totals()
        plan.expected.append(
            "\(impact.summary.changes.counting("change")) undone\(plan.method == .restore ? " until the replay" : ""), for \(totals.patients.counting("patient")) and \(totals.organisations.count.counting("organisation"))"
        )
        plan.impactSha256 = try directory.impactHash()
        return plan
    }
}

extension ConnectionOptions {
    func validateForRecovery() throws {
        guard namedKeyspace == nil else {
            throw ValidationError(
                "`recover` covers all keyspaces, so it takes no --keyspace; for one, use `snapshot restore` or `backup revert`"
            )
        }
        try requireNamedCluster()
    }
}
